//! The counters of routes and of the whole gate.

use std::{
    array::from_fn,
    collections::BTreeMap,
    sync::{
        OnceLock,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use weir_admission::{Reason, Shortfall};
use weir_traffic::latency::LatencyCounters;

use crate::cause::Cause;

/// The upper bounds of the histogram of durations, in microseconds.
pub(crate) const DURATION_BOUNDS: [u64; 13] = [
    500, 1_000, 2_500, 5_000, 10_000, 25_000, 50_000, 100_000, 250_000, 500_000, 1_000_000,
    5_000_000, 15_000_000,
];

/// The treatment of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Disposition {
    /// It got the answer that it asked for, with any status.
    Admitted,
    /// The gate did not let it pass, for this reason.
    Refused(Reason),
    /// It passed, but got no answer from the service, for this reason.
    Failed(Reason),
}

type ByReason = [AtomicU64; Reason::ALL.len()];

/// The requests of one route.
#[derive(Default)]
pub(crate) struct RouteFigures {
    pub(crate) admitted: AtomicU64,
    /// The admitted requests with 3xx, 4xx and 5xx. The others have succeeded.
    pub(crate) statuses: [AtomicU64; 3],
    /// The times of the requests that were not refused, since the last sample.
    pub(crate) latency: LatencyCounters,
    /// The other requests. In a flood all threads count them, so they take no lock. They need 1 kB, which a route gets
    /// with its first such request.
    shortfalls: OnceLock<Box<[ByReason; Shortfall::COUNT]>>,
    /// The requests for each of [`DURATION_BOUNDS`], and the slower ones.
    pub(crate) durations: [AtomicU64; DURATION_BOUNDS.len() + 1],
    pub(crate) total_micros: AtomicU64,
}

impl RouteFigures {
    /// Counts a request, with the time to the head of its answer.
    pub(crate) fn count(&self, verdict: Disposition, status: u16, duration: Duration) {
        match verdict {
            Disposition::Admitted => {
                self.admitted.fetch_add(1, Relaxed);
                self.count_status(status);
            }
            Disposition::Refused(reason) => self.count_shortfall(Shortfall::Refused, reason),
            Disposition::Failed(reason) => self.count_shortfall(Shortfall::Failed, reason),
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
        self.count_shortfall(Shortfall::CutOff, cause.reason());
    }

    fn count_shortfall(&self, shortfall: Shortfall, reason: Reason) {
        debug_assert!(reason.explains(shortfall), "{reason:?} lacks {shortfall:?}");
        let zeros = || Box::new(from_fn(|_| from_fn(|_| AtomicU64::new(0))));
        let counters = self.shortfalls.get_or_init(zeros);
        counters[shortfall as usize][reason as usize].fetch_add(1, Relaxed);
    }

    /// Returns the count of each reason that has occurred, by its label.
    pub(crate) fn by_reason(&self, shortfall: Shortfall) -> BTreeMap<&'static str, u64> {
        let counters = self.shortfalls.get().into_iter();
        counters
            .flat_map(|all| Reason::ALL.iter().zip(&all[shortfall as usize]))
            .map(|(reason, count)| (reason.label(), count.load(Relaxed)))
            .filter(|(_, count)| *count > 0)
            .collect()
    }
}

/// The counters that belong to no route.
#[derive(Default)]
pub(crate) struct GateFigures {
    pub(crate) unrouted: RouteFigures,
    /// New connections that were closed, because all others were busy at the bound.
    pub(crate) dropped_connections: AtomicU64,
    /// Lines of the access log that could not be written.
    pub(crate) lost_lines: AtomicU64,
}
