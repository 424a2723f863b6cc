//! The requests that were refused or have failed lately, by which retries are recognised.

use std::{
    sync::atomic::{AtomicU64, Ordering::Relaxed},
    time::Duration,
};

/// The time after a failure in which the same request is a retry.
const RETRY_WINDOW: Duration = Duration::from_secs(10);
/// Maximum number of failures. A new one takes the place of another, whose retry is then not counted.
const SLOTS: usize = 1 << 16;
/// The unit of the stored times.
const TICK_MS: u128 = 100;

/// Each slot has the upper half of a request's hash, and the tick at which its window ends.
pub(crate) struct RecentFailures(Box<[AtomicU64]>);

impl RecentFailures {
    pub(crate) fn new() -> Self {
        Self((0..SLOTS).map(|_| AtomicU64::new(0)).collect())
    }

    pub(crate) fn insert(&self, request: u64, now: Duration) {
        self.slot(request)
            .store(entry(request, now + RETRY_WINDOW), Relaxed);
    }

    /// Reads the clock only for a request that has failed at some time.
    pub(crate) fn contains(&self, request: u64, now: impl FnOnce() -> Duration) -> bool {
        let stored = self.slot(request).load(Relaxed);
        stored >> u32::BITS == request >> u32::BITS && stored > entry(request, now())
    }

    fn slot(&self, request: u64) -> &AtomicU64 {
        &self.0[request as usize % SLOTS]
    }
}

fn entry(request: u64, time: Duration) -> u64 {
    request >> u32::BITS << u32::BITS | u64::from((time.as_millis() / TICK_MS) as u32)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failure_is_kept_for_ten_seconds_or_until_its_slot_is_taken() {
        let (failures, at) = (RecentFailures::new(), Duration::from_millis);
        let (request, rival) = (7 << 32 | 5, 8 << 32 | 5);
        assert!(!failures.contains(0, || at(0)));
        failures.insert(request, at(1_000));
        assert!(
            failures.contains(request, || at(1_000)) && failures.contains(request, || at(10_999))
        );
        assert!(!failures.contains(request, || at(11_000)));
        assert!(
            !failures.contains(request + 1, || at(1_000))
                && !failures.contains(rival, || at(1_000))
        );
        failures.insert(rival, at(2_000));
        assert!(
            failures.contains(rival, || at(2_000)) && !failures.contains(request, || at(2_000))
        );
    }
}
