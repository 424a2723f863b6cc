//! Sets of arms, and the condition under which a limit applies.

use weir_model::experiment::{MAX_ARMS, MAX_LIVE};

const _: () = assert!(MAX_LIVE * MAX_ARMS <= u64::BITS as usize);

/// Some arms of the experiments of one overlay.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Arms(u64);

impl Arms {
    /// Returns the set with one more arm. Both numbers are positions.
    pub(crate) const fn with(self, experiment: usize, arm: usize) -> Self {
        Self(self.0 | 1 << (experiment * MAX_ARMS + arm))
    }
}

/// The requests to which a limit applies. The default is all.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Condition {
    pub(crate) arms: Arms,
    /// True for the requests in one of `arms`, and false for all others.
    pub(crate) is_inside: bool,
}

impl Condition {
    pub(crate) const fn holds(self, arms: Arms) -> bool {
        (self.arms.0 & arms.0 != 0) == self.is_inside
    }
}

/// The part that experiments have in one limit. The default is none.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Scope {
    /// The arms to which the limit applies.
    pub condition: Condition,
    /// The name of its counters, if it does not share those of the limit in force.
    pub counters: Option<String>,
}
