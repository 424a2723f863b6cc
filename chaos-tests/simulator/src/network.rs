//! Network between hosts and ZooKeeper.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use weir_model::Nanos;

use crate::rng::Rng;

/// Connectivity of hosts and ZooKeeper, which has an index after the last host.
#[derive(Clone, Debug, Default)]
pub struct Network {
    /// True if messages are lost, delayed, repeated and reordered.
    pub is_faulty: bool,
    /// Latency without faults; `None` for less than a millisecond.
    pub latency: Option<Duration>,
    partitions: Vec<Partition>,
    /// Pairs that cannot reach each other, and the end of the outage.
    pairs: Vec<(usize, usize, Nanos)>,
    /// Hosts whose incoming messages are held back, and the end of the delay.
    pub(super) held: BTreeMap<usize, Nanos>,
}

#[derive(Clone, Debug)]
struct Partition {
    inside: BTreeSet<usize>,
    /// Outgoing messages are lost.
    out: bool,
    /// Incoming messages are lost.
    into: bool,
    until: Nanos,
}

impl Network {
    /// Returns a network without partitions.
    #[must_use]
    pub const fn new(is_faulty: bool) -> Self {
        Self {
            is_faulty,
            latency: None,
            partitions: Vec::new(),
            pairs: Vec::new(),
            held: BTreeMap::new(),
        }
    }

    /// Cuts a group off from all others, in one direction or both.
    pub fn cut(&mut self, inside: BTreeSet<usize>, out: bool, into: bool, until: Nanos) {
        self.partitions.push(Partition {
            inside,
            out,
            into,
            until,
        });
    }

    /// Stops losing and delaying messages.
    pub fn deliver_everything(&mut self, now: Nanos) {
        self.is_faulty = false;
        self.held.clear();
        self.pairs.clear();
        for partition in &mut self.partitions {
            partition.until = partition.until.min(now);
        }
    }

    /// Cuts the connection between two indices.
    pub fn cut_pair(&mut self, one: usize, other: usize, until: Nanos) {
        self.pairs.push((one, other, until));
    }

    /// Holds back a host's incoming messages until `until`, then delivers them together in order.
    pub fn hold(&mut self, host: usize, until: Nanos) {
        self.held.insert(host, until);
    }

    /// Returns the extra delay of a message to a host.
    #[must_use]
    pub fn extra_delay(&self, to: usize, now: Nanos) -> Option<Duration> {
        let until = self.held.get(&to)?;
        (*until > now).then(|| *until - now)
    }

    /// Returns true if no host is cut off or delayed.
    #[must_use]
    pub fn is_whole(&self) -> bool {
        self.partitions.is_empty() && self.held.is_empty()
    }

    /// Removes faults that have ended.
    pub fn heal(&mut self, now: Nanos) {
        self.held.retain(|_, until| *until > now);
        self.partitions.retain(|partition| partition.until > now);
    }

    /// Returns whether a message can pass between two indices now.
    #[must_use]
    pub fn connects(&self, from: usize, to: usize, now: Nanos) -> bool {
        if self.pairs.iter().any(|(one, other, until)| {
            *until > now && ((from, to) == (*one, *other) || (to, from) == (*one, *other))
        }) {
            return false;
        }
        from == to
            || !self.partitions.iter().any(|partition| {
                let (from, to) = (
                    partition.inside.contains(&from),
                    partition.inside.contains(&to),
                );
                partition.until > now
                    && ((partition.out && from && !to) || (partition.into && !from && to))
            })
    }

    /// Returns the delay of each copy of a message; empty if it is lost.
    pub fn delays(&self, rng: &mut Rng) -> Vec<Duration> {
        if let Some(latency) = self.latency {
            return vec![latency];
        }
        if !self.is_faulty {
            return vec![Duration::from_micros(100 + rng.below(400))];
        }
        let mut copies = match rng.below(40) {
            0 => return Vec::new(),
            1 => vec![rng.up_to_ms(3_000)],
            2 | 3 => vec![rng.up_to_ms(300)],
            _ => vec![rng.up_to_ms(8)],
        };
        if rng.one_in(30) {
            copies.push(rng.up_to_ms(4_000));
        }
        copies
    }
}
