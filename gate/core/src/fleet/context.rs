//! The state that all partitions of a gate share.

use alloc::vec::Vec;

use super::journal::Journal;
use crate::{
    counts::Counts, limit::Outcome, links::Links, peer::Pending, rules::Rules, time::Time,
};

/// A request whose answer was held back, with its number and its outcome.
pub(crate) type Released = (u64, Pending, Outcome);

/// See the [module](self).
#[derive(Debug)]
pub(super) struct Common {
    pub(super) journal: Journal,
    /// The number of the latest change that a replica has to confirm.
    pub(super) sequence: u64,
    pub(super) copy_budget: usize,
    pub(super) released: Vec<Released>,
    pub(super) rules: Rules,
}

/// All that one step of a partition may use.
pub(super) struct Context<'a> {
    pub(super) common: &'a mut Common,
    pub(super) counts: &'a mut Counts,
    pub(super) links: &'a mut Links,
    pub(super) now: Time,
}

impl Common {
    pub(super) const fn next_sequence(&mut self) -> u64 {
        self.sequence += 1;
        self.sequence
    }
}
