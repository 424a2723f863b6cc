//! A started experiment, as the fleet stores it.

use alloc::{format, string::String, vec::Vec};
use core::fmt;

use serde::{Deserialize, Serialize};

use super::{definition::Experiment, metric::Metric};
use crate::policy::assignment::Assignment;

/// Maximum number of experiments that warm up or run at one time. A further one is refused.
pub const MAX_LIVE: usize = 16;

/// The identity of one run: a random number below 2⁵³. Counts of different runs are never added.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct ExperimentId(pub u64);

impl fmt::Display for ExperimentId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// A started experiment. Only its phase and its stopped arms ever change; another share makes a record with another identity.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Record {
    /// The identity.
    pub id: ExperimentId,
    /// The definition.
    pub experiment: Experiment,
    /// The slots of its arms, and its secret seeds.
    pub assignment: Assignment,
    /// The phase.
    pub phase: Phase,
    /// True if `weir apply --to` started it.
    pub is_rollout: bool,
    /// The time of the start, in milliseconds since 1970.
    pub started_at_ms: i64,
    /// The name of the operator who started it.
    pub author: Option<String>,
    /// The positions of the arms that a guard has stopped while the others went on.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub stopped: Vec<usize>,
}

impl Record {
    /// Returns the assignment in which the units of stopped arms take no part.
    #[must_use]
    pub fn remaining_assignment(&self) -> Assignment {
        let mut assignment = self.assignment.clone();
        for (arm, slots) in assignment.arms.iter_mut().enumerate() {
            if self.stopped.contains(&arm) {
                slots.end = slots.start;
            }
        }
        assignment
    }

    /// Returns true if the result with this name is one that the experiment still needs.
    #[must_use]
    pub fn needs_result(&self, name: &str) -> bool {
        name == ResultPart::Report.name(self.id)
            || self.phase.is_live() && name == ResultPart::Counts.name(self.id)
    }

    /// Returns the stage under which hosts count: 0 during the warm-up, and 1 after it.
    #[must_use]
    pub fn stage(&self) -> u32 {
        u32::from(self.phase != Phase::WarmingUp)
    }
}

/// The phase of an experiment. It only moves down this list.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Phase {
    /// Units are assigned and counted, but all get the treatment of the first arm.
    WarmingUp,
    /// The arms differ.
    Running,
    /// All units get the documents in force again.
    Ended(End),
    /// An arm became the policy.
    Adopted {
        /// The position of the arm.
        arm: usize,
    },
}

impl Phase {
    /// Returns true while units are assigned and counted.
    #[must_use]
    pub const fn is_live(self) -> bool {
        matches!(self, Self::WarmingUp | Self::Running)
    }

    /// Returns the name in output.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::WarmingUp => "warming up",
            Self::Running => "running",
            Self::Ended(_) => "ended",
            Self::Adopted { .. } => "adopted",
        }
    }
}

/// The cause of an experiment's end.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum End {
    /// An arm was surely worse than a guard tolerates.
    Guard {
        /// The guard's metric.
        metric: Metric,
        /// The position of the arm.
        arm: usize,
    },
    /// The planned length has passed.
    Time,
    /// An operator stopped it.
    Operator,
    /// A new version of a document changed what is compared.
    Policy,
}

/// One of the two znodes or files with the results of an experiment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ResultPart {
    /// The latest report, for operators. It stays as long as the experiment's record.
    Report,
    /// The counts, for the next judge. They stay until the experiment has finished.
    Counts,
}

impl ResultPart {
    /// Returns the name of the znode or file.
    #[must_use]
    pub fn name(self, id: ExperimentId) -> String {
        match self {
            Self::Report => format!("{id}-report"),
            Self::Counts => format!("{id}-counts"),
        }
    }
}
