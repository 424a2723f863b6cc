//! The exposures and outcomes of one experiment that are still in this process.

use std::sync::{
    Mutex, MutexGuard, PoisonError,
    atomic::{AtomicU64, Ordering::Relaxed},
};

use weir_experiment::rows::{Event, Moment, Unsent, Values};
use weir_model::experiment::{Assigned, Record};
use weir_system::unix_time;

/// The number of users whose further exposures are left out. A new one takes the place of another, whose next exposure
/// is then sent without effect.
const RECENT_USERS: usize = 1 << 16;

/// The events of an experiment with metrics. They outlast changes of its record.
pub(crate) struct UserEvents {
    unsent: Mutex<Unsent>,
    exposed: Box<[AtomicU64]>,
}

impl UserEvents {
    pub(crate) fn new() -> Self {
        Self {
            unsent: Mutex::default(),
            exposed: (0..RECENT_USERS).map(|_| AtomicU64::new(0)).collect(),
        }
    }

    #[inline]
    pub(crate) fn expose(&self, record: &Record, user: Assigned) {
        let slot = &self.exposed[user.unit_hash as usize % RECENT_USERS];
        if slot.load(Relaxed) != user.unit_hash {
            slot.store(user.unit_hash, Relaxed);
            self.push(record, user, None);
        }
    }

    /// Adds an outcome to all metrics with this event, if there is one.
    pub(crate) fn track(&self, record: &Record, user: Assigned, event: &str, amount: f64) {
        let mut values = Values::default();
        for (value, metric) in values.iter_mut().zip(&record.experiment.metrics) {
            if metric.event == event {
                *value = metric.value_of(amount);
            }
        }
        if values != Values::default() {
            self.push(record, user, Some(values));
        }
    }

    pub(crate) fn unsent(&self) -> MutexGuard<'_, Unsent> {
        self.unsent.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn push(&self, record: &Record, user: Assigned, values: Option<Values>) {
        let at = Moment::new(record, unix_time());
        self.unsent().push(Event {
            user: user.unit_hash,
            arm: user.arm as u8,
            at,
            values,
        });
    }
}
