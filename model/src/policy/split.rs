//! The division of packet sources into the arms of an experiment.
//!
//! An arm of a limit is an ordinary limit with one more condition: its source is in the arm. A key
//! belongs to one arm, so shares, hot keys and guarantees hold as for any other limit.

use alloc::{string::String, vec::Vec};
use core::{fmt, net::IpAddr, ops::Range};

use serde::Deserialize;

use super::limit::Key;
use crate::{prefix::Prefix, shared::Shared};

/// Maximum number of splits in a policy: the capacity of the kernel's tables.
pub const MAX_SPLITS: usize = 4;

/// The assignment of sources to the arms of one experiment.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Deserialize)]
pub struct Split {
    /// The name of the experiment.
    pub experiment: String,
    /// The identity under which its packets are tallied.
    pub id: u64,
    /// The stage of the experiment. Each stage is tallied separately.
    pub stage: u32,
    /// True while all arms keep the limits in force, and are only counted.
    pub is_warming_up: bool,
    /// The seeds of its hashes.
    pub seeds: Seeds,
    /// The prefixes that count as one source. In a policy they contain whole keys of each changed
    /// limit.
    pub unit: Key,
    /// The slots that the experiment owns in its layer.
    pub layer: Range<u16>,
    /// At most [`Split::MAX_ARMS`] arms. The first one has the limits in force.
    pub arms: Vec<SplitArm>,
}

/// The secret seeds of a split. With them, a client could choose addresses of the looser arm.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Deserialize)]
pub struct Seeds {
    /// The seed for the slot in the layer, which all experiments of the layer share.
    pub layer: u64,
    /// The seed for the slot that selects the arm.
    pub arm: u64,
    /// The seed for the group, and for the sample of units.
    pub group: u64,
}

impl fmt::Debug for Seeds {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Seeds").finish_non_exhaustive()
    }
}

/// One arm of a split.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Deserialize)]
pub struct SplitArm {
    /// The name.
    pub name: String,
    /// The slots of its sources.
    pub slots: Range<u16>,
}

/// The place of a source in a split.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Assigned {
    /// The index of the arm.
    pub arm: usize,
    /// The group, below [`Split::GROUPS`].
    pub group: usize,
    /// The hash by which units are sampled. Its lowest byte is zero.
    pub unit_hash: u64,
}

impl Split {
    /// Maximum number of arms.
    pub const MAX_ARMS: usize = 4;
    /// Number of slots that layers and arms divide.
    pub const SLOTS: u16 = 10_000;
    /// Number of groups in an arm.
    pub const GROUPS: usize = 128;

    /// Returns the arm and group of a source; `None` if it takes no part.
    #[must_use]
    pub fn assign(&self, source: IpAddr) -> Option<Assigned> {
        if !self.layer.contains(&self.slot(self.seeds.layer, source)) {
            return None;
        }
        let slot = self.slot(self.seeds.arm, source);
        let hash = self.hash(self.seeds.group, source);
        Some(Assigned {
            arm: self.arms.iter().position(|arm| arm.slots.contains(&slot))?,
            group: hash as usize % Self::GROUPS,
            unit_hash: hash & !0xff,
        })
    }

    /// Returns the slot of a source for one of the seeds.
    #[must_use]
    pub fn slot(&self, seed: u64, source: IpAddr) -> u16 {
        (((self.hash(seed, source) >> 32) * u64::from(Self::SLOTS)) >> 32) as u16
    }

    /// Hashes the first eight bytes of the source's unit, read as a little-endian number.
    fn hash(&self, seed: u64, source: IpAddr) -> u64 {
        let source = source.to_canonical();
        let length = match source {
            IpAddr::V4(_) => self.unit.source_v4,
            IpAddr::V6(_) => self.unit.source_v6,
        };
        let word = match Prefix::containing(source, length).map_or(source, Prefix::address) {
            IpAddr::V4(unit) => u64::from(u32::from_le_bytes(unit.octets())),
            IpAddr::V6(unit) => u128::from_le_bytes(unit.octets()) as u64,
        };
        mix(seed ^ word)
    }
}

/// The finaliser of SplitMix64, as in the packet path.
const fn mix(word: u64) -> u64 {
    let word = (word ^ (word >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let word = (word ^ (word >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    word ^ (word >> 31)
}

/// The part of a limit in the splits of its policy.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Arms {
    /// All splits of the policy.
    pub splits: Shared<[Split]>,
    /// The indexes of the splits that count the limit's packets, whichever arm their source is in.
    pub watched_by: Vec<usize>,
    /// The sources that the limit applies to.
    pub sources: ArmSources,
}

/// The sources of a limit under experiment. An arm is the index of its split, and its index there.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum ArmSources {
    /// A limit in force applies to all sources, except those of the arms that change or remove it.
    Except(Vec<(usize, usize)>),
    /// A limit of an arm applies to the sources of that arm.
    Only(usize, usize),
    /// A limit of an arm applies to no source during the warm-up.
    Nobody,
}

impl Arms {
    /// Returns true if the limit applies to a source, as far as its arms are concerned.
    #[must_use]
    pub fn include(&self, source: IpAddr) -> bool {
        let is_in = |split: usize, arm| {
            let assigned = self.splits[split].assign(source);
            assigned.is_some_and(|assigned| assigned.arm == arm)
        };
        match &self.sources {
            ArmSources::Except(arms) => !arms.iter().any(|(split, arm)| is_in(*split, *arm)),
            ArmSources::Only(split, arm) => is_in(*split, *arm),
            ArmSources::Nobody => false,
        }
    }
}
