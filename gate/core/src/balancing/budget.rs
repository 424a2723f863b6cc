//! The budget that keeps retries from multiplying the load of a failing service.

use core::sync::atomic::{AtomicU32, Ordering::Relaxed};

/// Requests that earn one retry: retries are at most 20 % of the requests.
const REQUESTS_PER_RETRY: u32 = 5;
/// Retries that a new service has before it has earned any.
const FIRST_RETRIES: u32 = 10;
/// Maximum number of saved retries. Further requests earn none.
const MAX_SAVED_RETRIES: u32 = 100;

/// The retries that a service has left.
#[derive(Debug)]
pub struct RetryBudget {
    requests: AtomicU32,
}

impl Default for RetryBudget {
    fn default() -> Self {
        Self {
            requests: AtomicU32::new(FIRST_RETRIES * REQUESTS_PER_RETRY),
        }
    }
}

impl RetryBudget {
    /// Records a request. A full budget is only read, so cores do not contend for it.
    pub fn earn(&self) {
        if self.requests.load(Relaxed) < MAX_SAVED_RETRIES * REQUESTS_PER_RETRY {
            self.requests.fetch_add(1, Relaxed);
        }
    }

    /// Takes one retry. Returns false if none is left.
    #[must_use]
    pub fn spend(&self) -> bool {
        let spend = |requests: u32| requests.checked_sub(REQUESTS_PER_RETRY);
        self.requests.try_update(Relaxed, Relaxed, spend).is_ok()
    }
}
