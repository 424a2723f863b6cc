//! The counters of routes and of the whole gate.

use std::{
    collections::BTreeMap,
    sync::{
        Mutex, MutexGuard, PoisonError,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use weir_traffic::latency::LatencyCounters;

use crate::cause::Cause;

/// The upper bounds of the histogram of durations, in microseconds.
pub(super) const DURATION_BOUNDS: [u64; 13] = [
    500, 1_000, 2_500, 5_000, 10_000, 25_000, 50_000, 100_000, 250_000, 500_000, 1_000_000,
    5_000_000, 15_000_000,
];

/// The reasons of [`Disposition::Refused`].
pub(super) const REFUSALS: &[&str] = &[
    "address_not_allowed",
    "ambiguous_path",
    "banned",
    "body_too_large",
    "fixed_response",
    "headers_too_large",
    "invalid_body",
    "issuer_unavailable",
    "limit_unavailable",
    "malformed",
    "method",
    "missing_scope",
    "no_body",
    "no_connection",
    "no_credential",
    "no_endpoint",
    "no_memory",
    "no_policy",
    "no_route",
    "no_secret",
    "origin",
    "over_limit",
    "repeated_value",
    "suspended",
    "throttled",
    "too_many_keys",
    "too_many_preflights",
    "too_many_waiting",
    "uri_too_long",
    "wrong_credential",
];
/// The reasons of [`Disposition::Failed`].
pub(super) const FAILURES: &[&str] = &[
    "broken",
    "cancelled",
    "client_stalled",
    "evicted",
    "idle",
    "protocol_error",
    "stopped",
    "timeout",
    "unprocessed",
    "unreachable",
];

/// The treatment of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Disposition {
    /// It got the answer that it asked for, with any status.
    Admitted,
    /// The gate did not let it pass, for this reason.
    Refused(&'static str),
    /// It passed, but got no answer from the service, for this reason.
    Failed(&'static str),
}

impl Disposition {
    const OVER_LIMIT: Self = Self::Refused("over_limit");

    fn has_listed_reason(self) -> bool {
        match self {
            Self::Admitted => true,
            Self::Refused(reason) => REFUSALS.contains(&reason),
            Self::Failed(reason) => FAILURES.contains(&reason),
        }
    }
}

/// The requests of one route.
#[derive(Default)]
pub(crate) struct RouteFigures {
    pub(super) admitted: AtomicU64,
    /// The admitted requests with 3xx, 4xx and 5xx. The others have succeeded.
    pub(super) statuses: [AtomicU64; 3],
    /// The times of the requests that were not refused, since the last sample.
    pub(crate) latency: LatencyCounters,
    /// The refusals of limits. In a flood all threads count them, so they take no lock.
    over_limit: AtomicU64,
    /// The other verdicts. Reasons are constants, which bounds the map.
    others: Mutex<BTreeMap<Disposition, u64>>,
    /// The responses that ended after their head and before their end, by reason.
    cut_off: Mutex<BTreeMap<&'static str, u64>>,
    /// The requests for each of [`DURATION_BOUNDS`], and the slower ones.
    pub(super) durations: [AtomicU64; DURATION_BOUNDS.len() + 1],
    pub(super) total_micros: AtomicU64,
}

impl RouteFigures {
    /// Counts a request, with the time to the head of its answer.
    pub(crate) fn count(&self, verdict: Disposition, status: u16, duration: Duration) {
        debug_assert!(verdict.has_listed_reason(), "{verdict:?} is not listed");
        if verdict == Disposition::Admitted {
            self.admitted.fetch_add(1, Relaxed);
            self.count_status(status);
        } else if verdict == Disposition::OVER_LIMIT {
            self.over_limit.fetch_add(1, Relaxed);
        } else {
            *self.lock_others().entry(verdict).or_default() += 1;
        }
        let micros = u64::try_from(duration.as_micros()).unwrap_or(u64::MAX);
        let bucket = DURATION_BOUNDS.partition_point(|&bound| bound < micros);
        self.durations[bucket].fetch_add(1, Relaxed);
        self.total_micros.fetch_add(micros, Relaxed);
        if !matches!(verdict, Disposition::Refused(_)) {
            self.latency.count(micros);
        }
    }

    /// Counts the status of an admitted request that has so far counted as a success.
    pub(crate) fn count_status(&self, status: u16) {
        if status >= 300 {
            self.statuses[usize::from(status.min(500) / 100 - 3)].fetch_add(1, Relaxed);
        }
    }

    pub(crate) fn count_cut_off(&self, cause: Cause) {
        *self.cut_off().entry(cause.reason()).or_default() += 1;
    }

    pub(super) fn cut_off(&self) -> MutexGuard<'_, BTreeMap<&'static str, u64>> {
        self.cut_off.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the count of each verdict that has occurred, except [`Disposition::Admitted`].
    pub(super) fn others(&self) -> BTreeMap<Disposition, u64> {
        let mut others = self.lock_others().clone();
        if let count @ 1.. = self.over_limit.load(Relaxed) {
            others.insert(Disposition::OVER_LIMIT, count);
        }
        others
    }

    fn lock_others(&self) -> MutexGuard<'_, BTreeMap<Disposition, u64>> {
        self.others.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The counters that belong to no route.
#[derive(Default)]
pub(crate) struct GateFigures {
    pub(crate) unrouted: RouteFigures,
    /// New connections that were closed, because all others were busy at the bound.
    pub(crate) dropped_connections: AtomicU64,
    /// Lines of the access log that could not be written.
    pub(super) lost_lines: AtomicU64,
}
