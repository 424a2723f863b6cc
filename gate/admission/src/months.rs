//! The running months of customers whose first day has changed.
//!
//! A window follows a new calendar when its owner next sees the key. So a gate reads these counters at once, or the
//! month of a customer that makes no request for a while would end on its old day.

use std::{
    collections::BTreeSet,
    mem,
    sync::{Mutex, PoisonError},
};

use tokio::sync::Notify;
use weir_model::requests::{Override, Setting};

/// The customers whose counters have yet to be read. Beyond [`Override::MAX_COUNT`] they wait for their next request.
#[derive(Default)]
pub struct ChangedMonths {
    customers: Mutex<BTreeSet<Box<str>>>,
    is_due: Notify,
}

impl ChangedMonths {
    /// Notes the customers whose first day differs between two versions of a shard.
    pub(crate) fn compare(&self, old: &[Override], new: &[Override]) {
        let [old, new] = [old, new].map(|overrides| {
            BTreeSet::from_iter(overrides.iter().filter_map(|one| match one.setting {
                Setting::MonthStarts(day) => Some((&one.customer, day)),
                _ => None,
            }))
        });
        if old != new {
            let mut customers = self
                .customers
                .lock()
                .unwrap_or_else(PoisonError::into_inner);
            let room = Override::MAX_COUNT - customers.len();
            customers.extend(
                old.symmetric_difference(&new)
                    .take(room)
                    .map(|&(name, _)| name.clone()),
            );
            self.is_due.notify_one();
        }
    }

    /// Waits for changes, and takes their customers.
    pub async fn next(&self) -> BTreeSet<Box<str>> {
        self.is_due.notified().await;
        mem::take(
            &mut self
                .customers
                .lock()
                .unwrap_or_else(PoisonError::into_inner),
        )
    }
}
