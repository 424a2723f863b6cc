//! An experiment that warms up or runs, with the counts that the node does not have yet.

use std::{
    mem,
    sync::{Mutex, MutexGuard, PoisonError},
    time::Instant,
};

use weir_experiment::{Counter, Outcome, Tally, TallyKey};
use weir_model::experiment::{Assigned, Phase, Record};

use super::failures::RecentFailures;

/// One stage of an experiment on this gate. It outlasts versions of the policy.
pub struct Live {
    pub(crate) record: Record,
    tally: Mutex<Tally>,
    failures: RecentFailures,
    /// The origin of the times in `failures`.
    created: Instant,
}

impl Live {
    pub(crate) fn new(record: Record) -> Self {
        Self {
            tally: Mutex::new(Tally::new(record.experiment.arms.len())),
            failures: RecentFailures::new(),
            created: Instant::now(),
            record,
        }
    }

    /// Returns false during the warm-up, in which all arms get the policy in force.
    pub(crate) fn arms_differ(&self) -> bool {
        self.record.phase == Phase::Running
    }

    /// Takes the counts since the last call, if there are any.
    pub(crate) fn take_tally(&self) -> Option<(TallyKey, Tally)> {
        let key = TallyKey {
            experiment: self.record.id.0,
            stage: self.record.stage(),
        };
        let empty = Tally::new(self.record.experiment.arms.len());
        let tally = mem::replace(&mut *self.tally(), empty);
        (!tally.is_empty()).then_some((key, tally))
    }

    /// Returns true if the request with this hash was refused or has failed lately.
    pub(super) fn has_failed(&self, request: u64) -> bool {
        self.failures.contains(request, self.created.elapsed())
    }

    pub(super) fn count(&self, unit: Assigned, request: u64, outcome: Outcome) {
        if outcome.is_error || outcome.is_throttled {
            self.failures.insert(request, self.created.elapsed());
        }
        let mut tally = self.tally();
        tally.count(unit.arm, unit.group, outcome);
        tally.sample(unit.arm, unit.unit_hash);
    }

    /// Counts the failure of a request that has been counted without one.
    pub(super) fn count_error(&self, unit: Assigned, request: u64) {
        self.failures.insert(request, self.created.elapsed());
        self.tally().add(unit.arm, unit.group, Counter::Errors, 1);
    }

    fn tally(&self) -> MutexGuard<'_, Tally> {
        self.tally.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
