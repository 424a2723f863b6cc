//! The working state of a decision.

use weir_abi::{
    ArmSet, Event, Index, Service,
    maps::{RULES_PER_SERVICE, SPLITS_PER_SIDE},
};

use crate::{
    clock::ClockReading,
    flow_cache::{Flow, FlowCache},
    key_request::KeyRequest,
    packet::Packet,
    prepaid_tokens::PrepaidTokens,
    sampler::Sampler,
    service_cache::ServiceCache,
    source_sets::LastSearch,
};

/// The limits that apply to a packet, with the answers of their buckets, and the state that a CPU
/// keeps between packets.
#[derive(Clone, Copy, Debug)]
#[repr(C)]
pub struct PacketState {
    /// The packet. It is here instead of on the stack, so that the verifier forgets the path
    /// through the parser, and checks the rest once instead of hundreds of times.
    pub packet: Packet,
    /// The side of the active policy when the packet arrived.
    pub(crate) side: u32,
    /// Number of the next service entry of its destination, if limits are checked in a loop.
    pub(crate) service_number: u32,
    /// The limits that may apply.
    pub(crate) service: Service,
    /// The source lists that contain its source, one bit each. Valid if one of those limits names any.
    pub(crate) sets: u64,
    /// The place of its source in each split in which it was assigned and is not counted yet.
    pub(crate) arms: VolatileCell<ArmSet>,
    /// True if a limit of its destination has no rule.
    pub(crate) lacks_rule: bool,
    /// True if it passes. Used for counting.
    pub(crate) passes: bool,
    /// True while the limits of a banned packet are collected for its sample; false between packets.
    pub(crate) is_banned: VolatileCell<bool>,
    /// The destination port in memory order. The verifier of Linux 6.1 knows no bound for a number whose bytes were
    /// swapped, until it is read from here.
    pub(crate) port: VolatileCell<u16>,
    /// The result of the buckets: a [`Reason`](weir_abi::Reason).
    pub(crate) verdict: VolatileCell<u32>,
    /// Time of the decision.
    pub(crate) clock: ClockReading,
    pub(crate) progress: VolatileCell<Progress>,
    /// Index of the match whose headroom the packet needs. It is valid only once that has been found.
    pub(crate) preferring: VolatileCell<u32>,
    /// Read from memory each time, so that what the verifier learns about it is forgotten.
    count: VolatileCell<u32>,
    /// Non-zero for management traffic, to which only limits that name its port or protocol apply.
    pub(crate) is_management: u32,
    pub(crate) service_cache: ServiceCache,
    /// Tokens that this CPU has charged in advance.
    pub prepaid: PrepaidTokens,
    pub(crate) sampler: Sampler,
    pub(crate) last_search: LastSearch,
    matches: [Match; RULES_PER_SERVICE],
    /// Written before it is sent.
    pub(crate) event: Event,
    /// By split; valid for those in which its source has an arm.
    pub(crate) participations: [Participation; SPLITS_PER_SIDE],
    pub(crate) flows: FlowCache,
}

/// The place of a packet's source in an experiment.
#[derive(Clone, Copy, Debug, Default)]
#[repr(C)]
pub(crate) struct Participation {
    /// The hash of its unit, for the group and the sample.
    pub(crate) hash: u64,
    /// See [`arm_index`](weir_abi::maps::arm_index).
    pub(crate) arm_index: u32,
    /// See [`Split::sample_bound`](weir_abi::Split::sample_bound).
    pub(crate) sample_bound: u32,
}

/// One limit that applies.
#[derive(Clone, Copy, Debug, Default)]
#[repr(C)]
pub(crate) struct Match {
    pub(crate) slot: u32,
    /// The packet's cost in tokens, for counters.
    pub(crate) tokens: u32,
    /// The cost for the leased bucket of an aggregate limit or a hot key, in units.
    pub(crate) lease_cost: u64,
    /// Excess over the limit, in the unit of the bucket that was checked last.
    pub(crate) over: u64,
    /// The last instant at which the host may admit anything of the limit.
    pub(crate) open_until_ns: u64,
    /// The charge to the bucket of a key.
    pub(crate) key: KeyRequest,
    /// The slot of the leased bucket.
    pub(crate) lease_slot: u32,
    pub(crate) keyed: bool,
    /// True if the key has a leased bucket, which is checked first.
    pub(crate) is_hot: bool,
    /// True if only the leased bucket counts.
    pub(crate) hot_alone: bool,
    pub(crate) shadow: bool,
    pub(crate) on_expiry: u8,
    /// True if CPUs charge tokens of this limit in advance.
    pub(crate) is_prepaid: bool,
    /// True if the leased bucket of the hot key refused in this step.
    pub(crate) refused_by_lease: bool,
    /// True if the answer comes from a leased bucket.
    pub(crate) by_lease: bool,
    /// True if the bucket was charged, not only checked.
    pub(crate) charged: bool,
    /// True if the key shares its bucket.
    pub(crate) pressure: bool,
    pub(crate) verdict: Verdict,
    pub(crate) standing: BucketAccess,
}

/// The part of a leased bucket that a packet may use.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[repr(u8)]
pub(crate) enum BucketAccess {
    /// All of it, since the limit does not prefer known sources.
    #[default]
    Equal = 0,
    /// All but the headroom, unless a lookup of the source finds an allowance.
    Unchecked = 1,
    /// All but the headroom: the packet fits into no allowance.
    Unprotected = 2,
    /// All of it: the packet was charged to an allowance.
    Protected = 4,
}

impl BucketAccess {
    /// Returns true if the packet must leave the headroom untouched.
    #[inline(always)]
    pub(crate) const fn keeps_headroom(self) -> bool {
        self as u8 & (Self::Unchecked as u8 | Self::Unprotected as u8) != 0
    }
}

/// The answer of a bucket. If several limits apply, the largest answer decides.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
#[repr(u8)]
pub(crate) enum Verdict {
    /// There are enough tokens, or they have been charged.
    #[default]
    Admits = 0,
    /// The grant has expired and the limit fails open, so it is not charged.
    FailsOpen = 1,
    /// The bucket or the grant changed at every attempt.
    Contended = 2,
    /// There are not enough tokens.
    Over = 3,
    /// The grant has expired and the limit fails closed, or the membership lease has ended.
    Closed = 4,
    /// A required map entry is missing.
    Missing = 5,
}

/// The progress of checking and charging buckets.
#[derive(Clone, Copy, Debug, Default)]
#[repr(C)]
pub(crate) struct Progress {
    /// Number of completed steps.
    pub(crate) step: u32,
    /// Number of repeated checks.
    pub(crate) more: u32,
}

/// A value that is always read from memory, and never kept in a register.
#[derive(Clone, Copy, Debug, Default)]
#[repr(transparent)]
pub(crate) struct VolatileCell<T>(T);

impl<T: Copy> VolatileCell<T> {
    #[inline(always)]
    pub(crate) fn get(&self) -> T {
        // SAFETY: a reference is valid.
        unsafe { core::ptr::read_volatile(&raw const self.0) }
    }

    #[inline(always)]
    pub(crate) fn set(&mut self, value: T) {
        // SAFETY: a reference is valid.
        unsafe { core::ptr::write_volatile(&raw mut self.0, value) };
    }
}

impl Default for PacketState {
    fn default() -> Self {
        Self {
            packet: Packet::NONE,
            side: 0,
            service_number: 0,
            service: Service::default(),
            sets: 0,
            arms: VolatileCell::default(),
            lacks_rule: false,
            passes: false,
            is_banned: VolatileCell::default(),
            port: VolatileCell::default(),
            verdict: VolatileCell::default(),
            clock: ClockReading::default(),
            progress: VolatileCell::default(),
            preferring: VolatileCell::default(),
            count: VolatileCell::default(),
            is_management: 0,
            service_cache: ServiceCache::NONE,
            prepaid: PrepaidTokens::NONE,
            sampler: Sampler::default(),
            last_search: LastSearch::default(),
            matches: [Match::default(); RULES_PER_SERVICE],
            event: Event::default(),
            participations: Default::default(),
            flows: FlowCache::default(),
        }
    }
}

impl PacketState {
    /// Returns the flow of a TCP or UDP packet. `port` is its destination port in memory order. If the cache of services is
    /// of an earlier policy, then so are all plans.
    #[inline(always)]
    pub(crate) fn flow_of(&self, packet: &Packet, port: u16, index: &Index) -> Flow {
        let mask = self.service_cache.mask(packet.destination.family);
        Flow::of(packet, mask, index.ports[usize::from(port)])
    }

    #[inline(always)]
    pub(crate) fn clear(&mut self) {
        self.count.set(0);
        self.arms.set(ArmSet::default());
        self.lacks_rule = false;
    }

    /// Adds a match. There is room for as many limits as a service can have.
    #[inline(always)]
    pub(crate) fn next(&mut self) -> Option<&mut Match> {
        let count = self.count.get();
        let entry = self.matches.get_mut(count as usize)?;
        self.count.set(count + 1);
        Some(entry)
    }

    /// Returns the number of matches.
    #[inline(always)]
    pub(crate) fn count(&self) -> usize {
        self.count.get() as usize
    }

    /// Returns a match by its index.
    #[inline(always)]
    pub(crate) fn get(&mut self, index: usize) -> Option<&mut Match> {
        if index < self.count() {
            self.matches.get_mut(index)
        } else {
            None
        }
    }
}

impl Match {
    /// Returns true if the leased bucket of a hot key refused, and the key has another bucket.
    #[inline(always)]
    pub(crate) fn falls_back_to_own_bucket(&self) -> bool {
        self.keyed && self.by_lease && !self.hot_alone && self.verdict == Verdict::Over
    }

    /// Returns the answer that counts for the packet: a limit in shadow mode drops nothing.
    #[inline(always)]
    pub(crate) const fn blocking(&self) -> Verdict {
        match self.verdict {
            Verdict::FailsOpen => Verdict::Admits,
            Verdict::Contended | Verdict::Over | Verdict::Closed if self.shadow => Verdict::Admits,
            verdict => verdict,
        }
    }
}
