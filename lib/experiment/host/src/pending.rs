//! The counts of this host that the judge has not received yet.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

use weir_experiment::{Tally, TallyKey};
use weir_model::experiment::{ExperimentId, MAX_LIVE};

/// Maximum number of tallies that wait. Those of further experiments or stages are dropped.
const MAX_PENDING: usize = 4 * MAX_LIVE;

/// Sums of counts, by experiment and stage. Clones share them.
#[derive(Clone, Debug, Default)]
pub struct PendingTallies(Arc<Mutex<BTreeMap<TallyKey, Tally>>>);

impl PendingTallies {
    /// Adds what was counted since the caller's last call.
    pub fn add(&self, key: TallyKey, tally: Tally) {
        let mut pending = self.lock();
        if let Some(sum) = pending.get_mut(&key) {
            sum.merge(&tally);
        } else if pending.len() < MAX_PENDING && !tally.is_empty() {
            pending.insert(key, tally);
        }
    }

    /// Removes all sums and returns them.
    #[must_use]
    pub fn take(&self) -> BTreeMap<TallyKey, Tally> {
        std::mem::take(&mut self.lock())
    }

    /// Removes the sums of the experiments whose identities pass a test, and returns them.
    pub(crate) fn take_if(&self, test: impl Fn(ExperimentId) -> bool) -> Vec<(TallyKey, Tally)> {
        self.lock()
            .extract_if(.., |key, _| test(ExperimentId(key.experiment)))
            .collect()
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<TallyKey, Tally>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
