//! The packets of a run: one Poisson process for all flows and hosts.

use std::{
    net::{IpAddr, Ipv4Addr, Ipv6Addr},
    time::Duration,
};

use weir_bucket::mix;
use weir_model::Nanos;

use super::cases::{FloodCase, Flow, Sources};
use crate::rng::Rng;

/// The upper half of the first address of 2001:db8:1::/48.
const NETWORK: u64 = 0x2001_0db8_0001_0000;

/// A packet on its way to a host.
#[derive(Clone, Copy, Debug)]
pub(super) struct Packet {
    pub(super) at: Nanos,
    /// The index of its flow.
    pub(super) flow: usize,
    pub(super) host: usize,
    pub(super) source: IpAddr,
}

/// The source of all packets.
#[derive(Debug)]
pub(super) struct Traffic {
    flows: Vec<Flow>,
    /// For each flow with uneven sources, the sums of their weights up to each source.
    weights: Vec<Vec<f64>>,
    hosts: usize,
    start: Nanos,
    rng: Rng,
    /// The flows that send now, each with the sum of the rates up to it.
    sending: Vec<(usize, f64)>,
    /// Nanoseconds from the start to the last packet.
    elapsed_ns: f64,
}

impl Traffic {
    pub(super) fn new(case: &FloodCase, start: Nanos, seed: u64) -> Self {
        let mut rng = Rng::new(!seed);
        let weights = case.flows.iter().map(|flow| match flow.sources {
            Sources::Uneven { count, .. } => {
                let sums = (0..count).scan(0.0, |sum, _| {
                    *sum += normal(&mut rng).exp();
                    Some(*sum)
                });
                sums.collect()
            }
            _ => Vec::new(),
        });
        Self {
            weights: weights.collect(),
            flows: case.flows.clone(),
            hosts: case.hosts,
            start,
            rng,
            sending: Vec::new(),
            elapsed_ns: 0.0,
        }
    }

    /// Continues at this time, with the flows that send then.
    pub(super) fn begin(&mut self, now: Nanos) {
        self.sending.clear();
        if now < self.start {
            return;
        }
        let elapsed = now - self.start;
        self.elapsed_ns = elapsed.as_nanos() as f64;
        let mut sum = 0.0;
        for (index, flow) in self.flows.iter().enumerate() {
            if flow.sends_at(elapsed) {
                sum += flow.rate;
                self.sending.push((index, sum));
            }
        }
    }

    /// Returns the next packet, unless it is later than `end`.
    pub(super) fn next_before(&mut self, end: Nanos) -> Option<Packet> {
        let (_, total) = *self.sending.last()?;
        self.elapsed_ns -= uniform(&mut self.rng).ln() * 1e9 / total;
        let at = self.start + Duration::from_nanos(self.elapsed_ns as u64);
        if at >= end {
            return None;
        }
        let drawn = uniform(&mut self.rng) * total;
        let (flow, _) = *self.sending.iter().find(|(_, sum)| drawn <= *sum)?;
        let number = match self.flows[flow].sources {
            Sources::Even { first, count } => first + self.rng.below(count),
            Sources::Uneven { first, .. } => {
                let sums = &self.weights[flow];
                let drawn = uniform(&mut self.rng) * sums.last()?;
                first + sums.partition_point(|sum| *sum < drawn) as u64
            }
            Sources::Random => self.rng.below(1 << 32),
            Sources::OneNetwork => self.rng.below(1 << 16),
        };
        // A source always reaches the same host.
        let hash = mix(number + 1);
        let source = match self.flows[flow].sources {
            Sources::OneNetwork => Ipv6Addr::from_bits(u128::from(NETWORK | number) << 64).into(),
            _ => Ipv4Addr::from_bits(hash as u32).into(),
        };
        let is_on_first = (hash >> 48) as f64 / 65_536.0 < self.flows[flow].on_first_host;
        let host = match is_on_first {
            true => 0,
            false => usize::from((hash >> 32) as u16) % self.hosts,
        };
        Some(Packet {
            at,
            flow,
            host,
            source,
        })
    }
}

/// Returns a number above 0 and up to 1.
fn uniform(rng: &mut Rng) -> f64 {
    const STEPS: u64 = 1 << 52;
    (rng.below(STEPS) + 1) as f64 / STEPS as f64
}

/// Returns a standard normal number (Box and Muller, 1958).
fn normal(rng: &mut Rng) -> f64 {
    (-2.0 * uniform(rng).ln()).sqrt() * (std::f64::consts::TAU * uniform(rng)).cos()
}
