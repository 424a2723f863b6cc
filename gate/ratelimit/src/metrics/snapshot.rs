//! The kinds of metrics, and their values at one time.

use std::collections::BTreeMap;

use weir_counting::Metric;

use super::times::Times;

/// The name of all hits above a limit.
pub(super) const OVER_LIMIT: &str = "over_limit";
/// The name of hits that a recent answer of their owner refused.
pub(super) const CACHED_HITS: &str = "over_limit_with_local_cache";
/// The names of [`HitCounters`].
pub(super) const HIT_NAMES: [&str; 7] = [
    "total_hits",
    "within_limit",
    "near_limit",
    OVER_LIMIT,
    CACHED_HITS,
    "shadow_mode",
    "total_negative_hits",
];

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

/// The values of all metrics at one time. Names are fit for statsd.
#[derive(Debug, Default)]
pub(crate) struct Snapshot {
    pub(super) hits: BTreeMap<String, [u64; HIT_NAMES.len()]>,
    pub(super) unknown_domains: BTreeMap<String, u64>,
    pub(super) events: [u64; EVENTS],
    pub(super) times: Times,
    pub(super) counting: Vec<Metric>,
}

impl Snapshot {
    pub(super) const fn event(&self, event: Event) -> u64 {
        self.events[event as usize]
    }

    pub(super) fn calls(&self) -> u64 {
        self.times.total().calls
    }
}
