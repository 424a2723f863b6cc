//! Network between hosts and ZooKeeper.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use weir_model::Nanos;

use crate::rng::Rng;

/// The first pause of Linux before it repeats a packet.
const MIN_RETRANSMISSION_TIMEOUT: Duration = Duration::from_millis(200);
/// The longest delay by lost packets. Both nodes and gates have given up a connection by then.
const MAX_STALL: Duration = Duration::from_secs(3);

/// The kinds of connections between two hosts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Stream {
    /// Between their daemons.
    OfNodes,
    /// Between their gates.
    OfGates,
}

/// Connectivity of hosts and ZooKeeper, which has an index after the last host.
#[derive(Clone, Debug, Default)]
pub struct Network {
    /// True if messages are lost, delayed, repeated and reordered.
    pub is_faulty: bool,
    /// Latency without faults; `None` for less than a millisecond.
    pub latency: Option<Duration>,
    /// The round trips before a new connection between nodes carries a message: one for TCP, and one more for TLS.
    pub handshake_trips: u32,
    /// The time from which each connection works, by its ends and by whether it leads to a leader.
    connections: BTreeMap<(usize, usize, bool), Nanos>,
    partitions: Vec<Partition>,
    /// Senders whose messages do not reach a receiver, and the end of the outage.
    pairs: Vec<(usize, usize, Nanos)>,
    /// Hosts that lose half of the packets that arrive, and the end of that.
    lossy: BTreeMap<usize, Nanos>,
    /// The arrival of the latest repeated packet on a connection. Later messages wait for it.
    stalls: BTreeMap<(Stream, usize, usize), Nanos>,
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
            handshake_trips: 0,
            connections: BTreeMap::new(),
            partitions: Vec::new(),
            pairs: Vec::new(),
            lossy: BTreeMap::new(),
            stalls: BTreeMap::new(),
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
        self.lossy
            .values_mut()
            .for_each(|until| *until = now.min(*until));
        for partition in &mut self.partitions {
            partition.until = partition.until.min(now);
        }
    }

    /// Cuts the connection between two indices.
    pub fn cut_pair(&mut self, one: usize, other: usize, until: Nanos) {
        self.cut_one_way(one, other, until);
        self.cut_one_way(other, one, until);
    }

    /// Loses the messages from one index to another.
    pub fn cut_one_way(&mut self, from: usize, to: usize, until: Nanos) {
        self.pairs.push((from, to, until));
    }

    /// Loses half of the packets that arrive at a host.
    pub fn lose_packets(&mut self, host: usize, until: Nanos) {
        let end = self.lossy.entry(host).or_default();
        *end = until.max(*end);
    }

    /// Returns true if messages to a host may be late because of lost packets.
    #[must_use]
    pub fn is_lossy(&self, host: usize, now: Nanos) -> bool {
        self.lossy
            .get(&host)
            .is_some_and(|until| now < *until + MAX_STALL)
    }

    /// Returns the time that TCP needs to repeat the lost packets of a message, and those before it.
    pub fn retransmissions(
        &mut self,
        (stream, from, to): (Stream, usize, usize),
        rng: &mut Rng,
        now: Nanos,
    ) -> Duration {
        if from == to || !self.is_lossy(to, now) {
            return Duration::ZERO;
        }
        let stall = self.stalls.entry((stream, from, to)).or_default();
        if *stall <= now && now < self.lossy[&to] {
            let (mut delay, mut timeout) = (Duration::ZERO, MIN_RETRANSMISSION_TIMEOUT);
            while rng.one_in(2) && delay < MAX_STALL {
                delay += timeout;
                // A node opens further connections beside a silent one, so its pauses do not grow.
                timeout *= if stream == Stream::OfGates { 2 } else { 1 };
            }
            *stall = now + delay.min(MAX_STALL);
        }
        *stall - now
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
        self.partitions.is_empty()
            && self.held.is_empty()
            && self.pairs.is_empty()
            && self.lossy.is_empty()
    }

    /// Removes faults that have ended.
    pub fn heal(&mut self, now: Nanos) {
        self.held.retain(|_, until| *until > now);
        self.pairs.retain(|(.., until)| *until > now);
        self.lossy.retain(|_, until| *until + MAX_STALL > now);
        self.partitions.retain(|partition| partition.until > now);
    }

    /// Returns whether a message can pass between two indices now.
    #[must_use]
    pub fn connects(&self, from: usize, to: usize, now: Nanos) -> bool {
        if self
            .pairs
            .iter()
            .any(|(one, other, until)| *until > now && (from, to) == (*one, *other))
        {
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

    /// Returns the rest of the handshake of a connection, which begins with its first use.
    pub(crate) fn handshake(
        &mut self,
        from: usize,
        to: usize,
        is_to_leader: bool,
        now: Nanos,
    ) -> Duration {
        let round_trip = 2 * self.latency.filter(|_| from != to).unwrap_or_default();
        *self
            .connections
            .entry((from, to, is_to_leader))
            .or_insert(now + round_trip * self.handshake_trips)
            - now
    }

    /// Returns true if a leader can send to a host, which has to connect first.
    pub(crate) fn is_attached(&self, host: usize, leader: usize, now: Nanos) -> bool {
        self.handshake_trips == 0
            || host == leader
            || self
                .connections
                .get(&(host, leader, true))
                .is_some_and(|since| *since <= now)
    }

    /// Ends a host's connection to its leader.
    pub(crate) fn detach(&mut self, host: usize) {
        self.connections
            .retain(|(from, _, is_to_leader), _| *from != host || !is_to_leader);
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
