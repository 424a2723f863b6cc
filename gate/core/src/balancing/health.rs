//! The health of one endpoint, from active checks and from its answers.

use core::{
    sync::atomic::{
        AtomicBool, AtomicU32, AtomicU64,
        Ordering::{Relaxed, SeqCst},
    },
    time::Duration,
};

use crate::time::nanos;

/// The time in which a new or returning endpoint reaches its full weight.
pub const SLOW_START: Duration = Duration::from_secs(10);
/// The time for which an ejected endpoint gets no requests.
pub const EJECTION_TIME: Duration = Duration::from_secs(30);
/// Consecutive failed requests that eject an endpoint.
const FAILURES_TO_EJECT: u32 = 5;
/// Consecutive failed checks that take an endpoint out.
const CHECKS_TO_GO_DOWN: u32 = 3;
/// Consecutive passed checks that bring it back.
const CHECKS_TO_COME_UP: u32 = 2;
const FULL_WEIGHT: u64 = 100;
const FIRST_WEIGHT: u64 = 10;

/// The standing of an endpoint, from best to worst.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum EndpointHealth {
    /// It gets requests.
    Healthy,
    /// Its answers failed. It gets requests only if no endpoint is healthy.
    Ejected,
    /// Its checks failed. It gets no requests, unless all are down and the service fails open.
    Down,
}

/// The health and the load of one endpoint.
#[derive(Debug, Default)]
pub struct Health {
    in_flight: AtomicU32,
    /// Consecutive failed requests since its last ejection.
    failures: AtomicU32,
    /// Consecutive failed requests, which an ejection does not reset.
    failures_since_success: AtomicU64,
    /// The start of its slow start, in nanoseconds. It lies in the future during an ejection.
    serves_from: AtomicU64,
    is_ejected: AtomicBool,
    is_down: AtomicBool,
    /// Consecutive checks that contradict `is_down`.
    contrary_checks: AtomicU32,
}

impl Health {
    /// Returns the state of an endpoint that appears at `now`. It is healthy.
    #[must_use]
    pub fn new(now: Duration) -> Self {
        Self {
            serves_from: AtomicU64::new(nanos(now)),
            ..Self::default()
        }
    }

    /// Returns its standing.
    #[must_use]
    pub fn standing(&self, now: Duration) -> EndpointHealth {
        if self.is_down.load(Relaxed) {
            EndpointHealth::Down
        } else if self.is_ejected(now) {
            EndpointHealth::Ejected
        } else {
            EndpointHealth::Healthy
        }
    }

    /// Returns true if its last request has failed.
    #[must_use]
    pub fn has_failed(&self) -> bool {
        self.failures_since_success.load(Relaxed) != 0
    }

    /// Returns true if enough consecutive requests have failed for an ejection, even if none was possible.
    #[must_use]
    pub fn keeps_failing(&self) -> bool {
        self.failures_since_success.load(Relaxed) >= FAILURES_TO_EJECT.into()
    }

    /// Returns the number of its requests in flight.
    #[must_use]
    pub fn in_flight(&self) -> u32 {
        self.in_flight.load(Relaxed)
    }

    /// Records the start of a request.
    pub fn begin_request(&self) {
        self.in_flight.fetch_add(1, Relaxed);
    }

    /// Records the end of a request that was begun.
    pub fn end_request(&self) {
        self.in_flight.fetch_sub(1, Relaxed);
    }

    /// Records an active check. Returns true if it took the endpoint out, or brought it back.
    pub fn record_check(&self, has_passed: bool, now: Duration) -> bool {
        let is_down = self.is_down.load(Relaxed);
        if has_passed != is_down {
            self.contrary_checks.store(0, Relaxed);
            return false;
        }
        let needed = if is_down {
            CHECKS_TO_COME_UP
        } else {
            CHECKS_TO_GO_DOWN
        };
        if self.contrary_checks.fetch_add(1, Relaxed) + 1 < needed {
            return false;
        }
        self.restart(now);
        self.is_down.store(!is_down, Relaxed);
        true
    }

    /// Forgets the results of active checks, when a service has none any more.
    pub fn forget_checks(&self) {
        self.contrary_checks.store(0, Relaxed);
        self.is_down.store(false, Relaxed);
    }

    /// Returns the percentage of its weight that is in force, which grows during [`SLOW_START`].
    pub(super) fn weight_percent(&self, now: Duration) -> u64 {
        let age = nanos(now).saturating_sub(self.serves_from.load(Relaxed));
        (age / (nanos(SLOW_START) / FULL_WEIGHT)).clamp(FIRST_WEIGHT, FULL_WEIGHT)
    }

    fn is_ejected(&self, now: Duration) -> bool {
        self.is_ejected.load(SeqCst) && nanos(now) < self.serves_from.load(SeqCst)
    }

    /// Ends an ejection: checks that saw the endpoint fail and recover know better.
    fn restart(&self, now: Duration) {
        self.contrary_checks.store(0, Relaxed);
        self.failures.store(0, Relaxed);
        self.failures_since_success.store(0, Relaxed);
        self.is_ejected.store(false, SeqCst);
        self.serves_from.store(nanos(now), SeqCst);
    }
}

/// Records the result of a request to one of `all` endpoints. Returns true if this ejected it. At
/// most half of the endpoints are ejected at once.
pub fn record_answer<E: AsRef<Health>>(
    all: &[E],
    endpoint: &Health,
    has_failed: bool,
    now: Duration,
) -> bool {
    if !has_failed {
        if endpoint.failures.load(Relaxed) != 0 {
            endpoint.failures.store(0, Relaxed);
        }
        if endpoint.has_failed() {
            endpoint.failures_since_success.store(0, Relaxed);
        }
        return false;
    }
    endpoint.failures_since_success.fetch_add(1, Relaxed);
    let ejected = || all.iter().filter(|e| e.as_ref().is_ejected(now)).count();
    if endpoint.is_ejected(now)
        || endpoint.failures.fetch_add(1, Relaxed) < FAILURES_TO_EJECT - 1
        || ejected() >= all.len() / 2
    {
        return false;
    }
    let before = endpoint
        .serves_from
        .swap(nanos(now + EJECTION_TIME), SeqCst);
    endpoint.is_ejected.store(true, SeqCst);
    // Another core may have ejected another endpoint meanwhile.
    if ejected() > all.len() / 2 {
        endpoint.is_ejected.store(false, SeqCst);
        endpoint.serves_from.store(before, SeqCst);
        return false;
    }
    endpoint.failures.store(0, Relaxed);
    true
}
