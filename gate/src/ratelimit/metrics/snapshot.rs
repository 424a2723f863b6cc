//! The kinds of metrics, and their values at one time.

use std::collections::BTreeMap;

use crate::counting::Metric;

/// The name of hits that a recent answer of their owner refused.
pub(super) const CACHED_HITS: &str = "over_limit_with_local_cache";
/// The names of [`HitCounters`].
pub(super) const HIT_NAMES: [&str; 6] = [
    "total_hits",
    "within_limit",
    "near_limit",
    "over_limit",
    CACHED_HITS,
    "shadow_mode",
];
/// The upper bounds of the buckets for response times, in microseconds. One more bucket has no bound.
pub(super) const TIME_BOUNDS: [u64; 15] = [
    250, 500, 1_000, 2_500, 5_000, 10_000, 25_000, 50_000, 100_000, 250_000, 500_000, 1_000_000,
    2_500_000, 5_000_000, 10_000_000,
];
pub(super) const TIME_BUCKETS: usize = TIME_BOUNDS.len() + 1;

/// An event with a counter of its own.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Event {
    ConfigLoadSuccess,
    ConfigLoadError,
    GlobalShadowMode,
    ServiceError,
    /// A name from a request was beyond a bound.
    NameDropped,
}

pub(super) const EVENTS: usize = Event::NameDropped as usize + 1;

/// The calls in one bucket of response times.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Times {
    pub(super) calls: u64,
    pub(super) nanoseconds: u64,
}

/// The values of all metrics at one time. Names are fit for statsd.
#[derive(Debug, Default)]
pub(crate) struct Snapshot {
    pub(super) hits: BTreeMap<String, [u64; HIT_NAMES.len()]>,
    pub(super) unknown_domains: BTreeMap<String, u64>,
    pub(super) events: [u64; EVENTS],
    pub(super) times: [Times; TIME_BUCKETS],
    pub(super) counting: Vec<Metric>,
}

impl Snapshot {
    pub(super) const fn event(&self, event: Event) -> u64 {
        self.events[event as usize]
    }

    pub(super) fn calls(&self) -> u64 {
        self.times.iter().map(|times| times.calls).sum()
    }
}
