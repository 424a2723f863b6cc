//! The division of packet sources into the arms of an experiment.
//!
//! An arm of a limit is an ordinary limit with one more condition: its source is in the arm. A key
//! belongs to one arm, so shares, hot keys and guarantees hold as for any other limit.

use alloc::{string::String, vec::Vec};
use core::{
    hash::{Hash, Hasher},
    net::IpAddr,
};

use serde::Deserialize;

use super::assignment::Assignment;
use crate::{identity::LimitId, shared::Shared};

/// Maximum number of splits in a policy: the capacity of the kernel's tables.
pub const MAX_SPLITS: usize = 4;

/// An experiment, as far as the packet path needs it.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
pub struct Split {
    /// The name of the experiment.
    pub experiment: String,
    /// The identity under which its packets are tallied.
    pub id: u64,
    /// The stage of the experiment. Each stage is tallied separately.
    pub stage: u32,
    /// True while all arms keep the limits in force, and are only counted.
    pub is_warming_up: bool,
    /// The names of at most [`Split::MAX_ARMS`] arms. The first one has the limits in force.
    pub arm_names: Vec<String>,
    /// The sources of each arm. In a policy, one source contains whole keys of each changed limit.
    pub assignment: Assignment,
}

impl Split {
    /// Maximum number of arms.
    pub const MAX_ARMS: usize = 4;

    /// Returns the index of a source's arm; `None` if it takes no part.
    #[must_use]
    pub fn arm_of(&self, source: IpAddr) -> Option<usize> {
        Some(self.assignment.assign_address(source)?.arm)
    }
}

/// Hashes identity and stage, which determine the rest.
impl Hash for Split {
    fn hash<H: Hasher>(&self, state: &mut H) {
        (self.id, self.stage).hash(state);
    }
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
    /// For a limit of an arm: the identity of the limit in force with its name, which may not exist.
    pub replaces: Option<LimitId>,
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
        let is_in = |split: usize, arm| self.splits[split].arm_of(source) == Some(arm);
        match &self.sources {
            ArmSources::Except(arms) => !arms.iter().any(|(split, arm)| is_in(*split, *arm)),
            ArmSources::Only(split, arm) => is_in(*split, *arm),
            ArmSources::Nobody => false,
        }
    }
}
