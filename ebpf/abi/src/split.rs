//! The arms of experiments: the assignment of sources, and the counts for each arm.

use crate::{Plain, maps};

/// The assignment of sources to the arms of one experiment, in one policy.
#[repr(C, align(64))]
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub struct Split {
    /// Secret seed for a source's slot in the layer.
    pub layer_seed: u64,
    /// Secret seed for the slot that selects the arm.
    pub arm_seed: u64,
    /// Secret seed for the hash that selects the group, and the sample of units.
    pub group_seed: u64,
    /// Mask of the IPv6 source bits that form the unit: eight bytes as a little-endian number.
    pub mask6: u64,
    /// The same for the four bytes of IPv4.
    pub mask4: u32,
    /// Units are sampled if the upper half of their hash is at most this. User space lowers it while
    /// packets read it.
    pub sample_bound: u32,
    /// The slots that the experiment owns in its layer.
    pub layer: Slots,
    /// The slots of each arm; none for arms that do not exist.
    pub arms: [Slots; maps::ARMS_PER_SPLIT],
    /// Number of arms; 0 if the policy has no such split. Only user space reads it, and the following.
    pub arm_count: u32,
    /// The identity of the experiment.
    pub experiment: u64,
    /// The stage of the experiment.
    pub stage: u32,
    /// Zero.
    pub spare: [u32; 13],
}

// SAFETY: integers that fill the size, as asserted below.
unsafe impl Plain for Split {}

/// A range of the slots into which a hash divides all sources.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Slots {
    /// The first slot.
    pub first: u16,
    /// Number of slots.
    pub count: u16,
}

impl Slots {
    /// Number of all slots.
    pub const ALL: u64 = 10_000;

    /// Returns the slot of a hash.
    #[inline(always)]
    #[must_use]
    pub const fn of(hash: u64) -> u64 {
        ((hash >> 32) * Self::ALL) >> 32
    }

    /// Returns true if a slot is in the range.
    #[inline(always)]
    #[must_use]
    pub const fn contains(&self, slot: u64) -> bool {
        slot.wrapping_sub(self.first as u64) < self.count as u64
    }
}

/// A set of places in the splits of a policy. A place is an arm, or [`ArmSet::NO_ARM`].
#[repr(transparent)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ArmSet(u32);

impl ArmSet {
    /// The place of sources that take no part in a split.
    pub const NO_ARM: u32 = maps::ARMS_PER_SPLIT as u32;
    const BITS_PER_SPLIT: u32 = 8;

    /// Returns the set with one place of a split.
    #[inline(always)]
    #[must_use]
    pub const fn one(split: u32, place: u32) -> Self {
        Self(1 << (split * Self::BITS_PER_SPLIT + place))
    }

    /// Returns all places of a split.
    #[inline(always)]
    #[must_use]
    pub const fn all_of(split: u32) -> Self {
        Self(((2 << Self::NO_ARM) - 1) << (split * Self::BITS_PER_SPLIT))
    }

    /// Returns the arms of a split.
    #[inline(always)]
    #[must_use]
    pub const fn arms_of(split: u32) -> Self {
        Self::all_of(split).without(Self::one(split, Self::NO_ARM))
    }

    /// Returns the union.
    #[inline(always)]
    #[must_use]
    pub const fn with(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }

    /// Returns the difference.
    #[inline(always)]
    #[must_use]
    pub const fn without(self, other: Self) -> Self {
        Self(self.0 & !other.0)
    }

    /// Returns true if both sets have a place in common.
    #[inline(always)]
    #[must_use]
    pub const fn meets(self, other: Self) -> bool {
        self.0 & other.0 != 0
    }
}

/// The packets of one group of an arm that met the limits under experiment.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct GroupCounters {
    /// All packets.
    pub packets: u64,
    /// Packets that any limit dropped.
    pub dropped: u64,
    /// TCP segments with SYN and without ACK.
    pub syns: u64,
    /// SYNs that repeated one with the same source and ports within three seconds.
    pub reconnects: u64,
}

// SAFETY: four u64.
unsafe impl Plain for GroupCounters {}

/// A sampled unit in [`maps::UNITS`]: its hash, with its arm in the lowest byte. Zero is a free cell.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SampledUnit(pub u64);

impl SampledUnit {
    const ARM: u64 = 0x7f;
    const USED: u64 = 0x80;

    /// Creates the cell for a unit of the arm with this [index](maps::arm_index).
    #[inline(always)]
    #[must_use]
    pub const fn new(hash: u64, arm_index: u32) -> Self {
        Self(hash & !Self::ARM | Self::USED | arm_index as u64)
    }

    /// Returns the hash, without its lowest byte.
    #[must_use]
    pub const fn hash(self) -> u64 {
        self.0 & !(Self::ARM | Self::USED)
    }

    /// Returns the index of the arm.
    #[must_use]
    pub const fn arm_index(self) -> u32 {
        (self.0 & Self::ARM) as u32
    }
}

const _: () = {
    assert!(ArmSet::NO_ARM < ArmSet::BITS_PER_SPLIT);
    assert!(maps::SPLITS_PER_SIDE as u32 * ArmSet::BITS_PER_SPLIT <= u32::BITS);
    assert!(size_of::<Split>() == 128);
    assert!(core::mem::offset_of!(Split, experiment) == 64);
    assert!(core::mem::offset_of!(Split, spare) == 76);
    assert!(maps::ARM_INDEXES as u64 <= SampledUnit::ARM);
};
