//! Cache of the limits that apply to a flow.
//!
//! A flow is all whole TCP or UDP packets with the same destination, protocol, destination port and flags. It has no
//! source, so a flood from many sources is one flow. Each CPU keeps a [`Plan`] for its busiest flows, as in the
//! flow caches of Open vSwitch (Pfaff et al., 2015). A plan contains the generation of its policy and is ignored in
//! any other, so nothing has to be invalidated.

use weir_abi::Service;

use crate::{
    packet::{Family, Packet},
    service_cache::GOLDEN,
};

/// Number of plans, a power of two. Flows with the same hash share an entry.
const ENTRIES: usize = 128;

/// One in this many misses replaces a plan. So a flood to random ports spends little time on plans that
/// nothing uses, and rarely evicts that of a busy flow.
const MISSES_PER_PLAN: u32 = 64;

/// The plans of one CPU.
#[derive(Clone, Copy, Debug)]
#[repr(C)]
pub(crate) struct FlowCache {
    /// The position of the plan that is being made.
    claimed: u32,
    /// The number of misses times [`GOLDEN`]. Unlike a plain count, it has no period that traffic could share.
    misses: u32,
    plans: [Plan; ENTRIES],
}

/// The identity of a flow. It is never zero, since it contains the protocol.
#[derive(Clone, Copy, Debug, Default)]
#[repr(C)]
pub(crate) struct Flow {
    /// The family, the protocol, the destination port and the flags.
    fields: u32,
    destination: [u32; 4],
    is_v6: bool,
}

/// The result of matching a flow against the rules of its destination.
#[derive(Clone, Copy, Debug, Default)]
#[repr(C)]
pub(crate) struct Plan {
    generation: u64,
    flow: Flow,
    pub(crate) shape: Shape,
    /// Packets from a lower port take the general path, since their source port may matter.
    pub(crate) first_source_port: u32,
    /// Packets from this port on need no check of their source port or their payload.
    pub(crate) first_unchecked_port: u32,
    /// True if the Initial packets of QUIC take the general path.
    pub(crate) limits_quic: bool,
    /// Valid if the shape has a keyed limit. The cost is in nanoseconds.
    pub(crate) keyed: PlannedLimit,
    /// Valid if the shape has an aggregate limit. The cost is in units.
    pub(crate) aggregate: PlannedLimit,
    /// The limits that the general path has to check for this flow.
    pub(crate) service: Service,
    /// The number of the destination's service.
    pub(crate) service_number: u32,
}

/// The limits that apply to all packets of a flow.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[repr(u32)]
pub(crate) enum Shape {
    /// Only the general path can decide.
    #[default]
    General = 0,
    Unlimited,
    Keyed,
    Aggregate,
    KeyedAndAggregate,
}

/// A limit in a plan.
#[derive(Clone, Copy, Debug, Default)]
#[repr(C)]
pub(crate) struct PlannedLimit {
    pub(crate) slot: u32,
    /// The [sided](weir_abi::maps::sided) slot.
    pub(crate) rule: u32,
    pub(crate) counts_bits: bool,
    /// The tokens of a packet. If the limit counts bits, each packet sets them and the cost.
    pub(crate) tokens: u32,
    pub(crate) cost: u64,
}

impl Flow {
    /// Returns the flow of a packet. `mask` has the bits of each word of the destination that select its service.
    #[inline(always)]
    pub(crate) fn of(packet: &Packet, mask: u32) -> Self {
        let is_v6 = packet.destination.family == Family::V6;
        Self {
            // The numbers of TCP and UDP leave the highest bit of their byte free.
            fields: u32::from(packet.destination_port.to_be())
                | u32::from(packet.tcp_flags) << 16
                | u32::from(packet.protocol) << 24
                | u32::from(is_v6) << 31,
            destination: packet.destination.words.map(|word| word & mask),
            is_v6,
        }
    }

    #[inline(always)]
    const fn position(&self) -> usize {
        let [a, b, c, d] = self.destination;
        ((self.fields ^ a ^ b ^ c ^ d).wrapping_mul(GOLDEN) >> (u32::BITS - ENTRIES.ilog2()))
            as usize
    }

    #[inline(always)]
    const fn equals(&self, other: &Self) -> bool {
        let ([a, b, c, d], [e, f, g, h]) = (&self.destination, &other.destination);
        self.fields == other.fields
            && *a == *e
            && (!self.is_v6 || (*b == *f && *c == *g && *d == *h))
    }
}

impl Default for FlowCache {
    fn default() -> Self {
        Self {
            claimed: 0,
            misses: 0,
            plans: [Plan::default(); ENTRIES],
        }
    }
}

impl FlowCache {
    /// Returns the plan of a flow.
    #[inline(always)]
    pub(crate) fn find(&mut self, generation: u64, flow: &Flow) -> Option<&mut Plan> {
        let plan = &mut self.plans[flow.position()];
        if flow.equals(&plan.flow) && plan.generation == generation {
            return Some(plan);
        }
        core::hint::cold_path();
        None
    }

    /// Counts a packet without a plan. Returns true if it has to make one.
    #[inline(always)]
    pub(crate) const fn count_miss(&mut self, generation: u64, flow: &Flow) -> bool {
        self.misses = self.misses.wrapping_add(GOLDEN);
        self.plans[flow.position()].generation != generation
            || self.misses < u32::MAX / MISSES_PER_PLAN
    }

    /// Gives an entry to a flow. The caller has to fill [`Self::claimed`].
    #[inline(always)]
    pub(crate) const fn claim(&mut self, generation: u64, flow: Flow) {
        self.claimed = flow.position() as u32;
        let plan = self.claimed();
        plan.generation = generation;
        plan.flow = flow;
    }

    /// Returns the entry of [`Self::claim`].
    #[inline(always)]
    pub(crate) const fn claimed(&mut self) -> &mut Plan {
        &mut self.plans[self.claimed as usize % ENTRIES]
    }
}
