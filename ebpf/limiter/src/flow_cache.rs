//! Cache of the limits that apply to a flow.
//!
//! A flow is all whole TCP or UDP packets with the same destination, protocol and flags, whose destination ports the
//! policy does not tell apart. It has no source, so a flood from random sources or to random ports is one flow. Each CPU
//! keeps a [`Plan`] for its busiest flows, as in the flow caches of Open vSwitch (Pfaff et al., 2015). If limits of a flow
//! name source lists, it has a plan for each combination of these lists that its sources are in.
//!
//! A plan contains the generation of its policy and is ignored in any other, so nothing has to be invalidated.

use core::hint::cold_path;

use weir_abi::Service;
use weir_bucket::Refusal;

use crate::{
    packet::{Family, Packet},
    service_cache::GOLDEN,
};

/// Number of plans, a power of two. Flows with the same hash share an entry.
const ENTRIES: usize = 128;

/// One in this many misses replaces a plan. So a flood to random destinations spends little time on
/// plans that nothing uses, and rarely evicts that of a busy flow.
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
    /// The family, the protocol, the flags, and the port that represents the destination port.
    fields: u32,
    destination: [u32; 4],
    is_v6: bool,
}

/// The result of matching a flow against the rules of its destination.
#[derive(Clone, Copy, Debug, Default)]
#[repr(C)]
pub(crate) struct Plan {
    pub(crate) generation: u64,
    pub(crate) flow: Flow,
    /// The source lists that limits of the flow name, one bit each.
    pub(crate) named_sets: u64,
    /// Those among them that contain the sources of this plan.
    pub(crate) sets: u64,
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

/// The limits that apply to all packets of a plan.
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
    /// The last refusal of an aggregate limit.
    pub(crate) refusal: Refusal,
}

impl Flow {
    /// Returns the flow of a packet. `mask` has the bits of each word of the destination that select its service,
    /// and `port` [represents](weir_abi::Index::ports) its destination port.
    #[inline(always)]
    pub(crate) fn of(packet: &Packet, mask: u32, port: u16) -> Self {
        let is_v6 = packet.destination.family == Family::V6;
        Self {
            // The numbers of TCP and UDP leave the highest bit of their byte free.
            fields: u32::from(port)
                | u32::from(packet.tcp_flags) << 16
                | u32::from(packet.protocol) << 24
                | u32::from(is_v6) << 31,
            destination: packet.destination.words.map(|word| word & mask),
            is_v6,
        }
    }

    /// Returns the port that represents those of its packets.
    #[inline(always)]
    pub(crate) const fn port(&self) -> u16 {
        self.fields as u16
    }

    /// Returns the position of its first plan, which is for sources without the mark of a list.
    #[inline(always)]
    pub(crate) const fn position(&self) -> u32 {
        let [a, b, c, d] = self.destination;
        position_of(self.fields ^ a ^ b ^ c ^ d)
    }

    #[inline(always)]
    const fn equals(&self, other: &Self) -> bool {
        let ([a, b, c, d], [e, f, g, h]) = (&self.destination, &other.destination);
        self.fields == other.fields
            && *a == *e
            && (!self.is_v6 || (*b == *f && *c == *g && *d == *h))
    }
}

impl Plan {
    /// Returns the position of the flow's plan for sources in these of its named lists. This plan is its first one, at
    /// the position `own`.
    #[inline(always)]
    pub(crate) const fn position_for(&self, own: u32, sets: u64) -> u32 {
        if sets == self.sets {
            return own;
        }
        // The lowest bit keeps the other plan from replacing this one, which leads to it.
        own.wrapping_add(position_of((sets >> u32::BITS ^ sets) as u32) | 1) % ENTRIES as u32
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
    /// Returns the plan at a position, if it is one of this flow.
    #[inline(always)]
    pub(crate) fn find(
        &mut self,
        position: u32,
        generation: u64,
        flow: &Flow,
    ) -> Option<&mut Plan> {
        let plan = self.at(position);
        if flow.equals(&plan.flow) && plan.generation == generation {
            return Some(plan);
        }
        cold_path();
        None
    }

    /// Returns the entry at a position.
    #[inline(always)]
    pub(crate) const fn at(&mut self, position: u32) -> &mut Plan {
        &mut self.plans[position as usize % ENTRIES]
    }

    /// Counts a packet whose plan is missing at a position. Returns true if it has to make the plan, which is
    /// [`Self::claimed`] then. `sets` are the lists that contain the plan's sources.
    #[inline(always)]
    pub(crate) const fn claim(
        &mut self,
        position: u32,
        generation: u64,
        flow: Flow,
        sets: u64,
    ) -> bool {
        self.misses = self.misses.wrapping_add(GOLDEN);
        self.claimed = position;
        let is_due = self.misses < u32::MAX / MISSES_PER_PLAN;
        let plan = self.claimed();
        if plan.generation == generation && !is_due {
            return false;
        }
        // No packet finds it before it is complete.
        plan.generation = generation.wrapping_sub(1);
        plan.flow = flow;
        plan.sets = sets;
        true
    }

    /// Returns the entry of [`Self::claim`].
    #[inline(always)]
    pub(crate) const fn claimed(&mut self) -> &mut Plan {
        self.at(self.claimed)
    }
}

#[inline(always)]
const fn position_of(word: u32) -> u32 {
    word.wrapping_mul(GOLDEN) >> (u32::BITS - ENTRIES.ilog2())
}
