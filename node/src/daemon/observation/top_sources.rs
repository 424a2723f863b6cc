//! The sources with the most traffic for each limit over the last seconds.
//!
//! Results are the sum of two windows, the current one and the previous one, so they cover ten to twenty
//! seconds. Sums of such summaries keep their error bounds (Agarwal et al., "Mergeable Summaries", 2012).

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use weir_model::{LimitId, Nanos, Revision, prefix::Prefix};

use super::space_saving::{Counter, SpaceSaving};

/// Number of sources with a counter for each limit. If there are more sources, the smallest counter is an upper
/// bound for the others.
pub(super) const MAX_SOURCES_PER_LIMIT: usize = 256;
/// Maximum number of limits whose sources are counted, which bounds the memory to about 15 MB. If there are
/// more limits, those with the most traffic in the last window are counted.
pub(super) const MAX_COUNTED_LIMITS: usize = 256;
/// Length of a window, for results that people read.
pub(super) const WINDOW: Duration = Duration::from_secs(10);
/// Shortest time from which a rate is computed.
const MIN_RATE_TIME: Duration = Duration::from_secs(1);

/// The counted sources of all limits.
#[derive(Debug)]
pub(super) struct TopSources {
    limits: BTreeMap<LimitId, LimitSources>,
    /// Traffic in this window of limits whose sources are not counted.
    left_out: BTreeMap<LimitId, u64>,
    /// Length of a window.
    window: Duration,
    /// Number of counters in each window of a limit.
    counters: usize,
    /// Beginning of the current window, and of the previous one.
    began: Nanos,
    before_began: Nanos,
}

#[derive(Debug)]
struct LimitSources {
    revision: Revision,
    filling: Window,
    before: Window,
}

#[derive(Debug)]
struct Window {
    sources: SpaceSaving,
    /// Time of the first observation; `None` if there is none yet.
    first: Option<Nanos>,
    offered: u64,
    dropped: u64,
}

/// The traffic of a source.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Traffic {
    /// The source's prefix.
    pub(crate) source: Prefix,
    /// Upper bound of the tokens that arrived.
    pub(crate) offered: u64,
    /// Lower bound of the tokens that were dropped.
    pub(crate) dropped: u64,
    /// Maximum error of both numbers, in tokens.
    pub(crate) error: u64,
    /// Number of samples behind these numbers.
    pub(crate) samples: u64,
}

impl Traffic {
    /// Returns the lower bound of the tokens that arrived.
    pub(super) const fn lower_bound(&self) -> u64 {
        self.offered - self.error
    }
}

/// One sampled packet, multiplied by the packets that it represents.
#[derive(Clone, Copy, Debug)]
pub(super) struct WeightedSample {
    pub(super) at: Nanos,
    pub(super) limit: LimitId,
    pub(super) revision: Revision,
    pub(super) source: Prefix,
    /// Tokens that arrived.
    pub(super) offered: u64,
    /// Tokens that were dropped.
    pub(super) dropped: u64,
}

impl Window {
    fn new(counters: usize) -> Self {
        Self {
            sources: SpaceSaving::new(counters),
            first: None,
            offered: 0,
            dropped: 0,
        }
    }
}

impl LimitSources {
    fn new(revision: Revision, counters: usize) -> Self {
        Self {
            revision,
            filling: Window::new(counters),
            before: Window::new(counters),
        }
    }
}

impl TopSources {
    /// Creates an empty set whose first window begins at `now`.
    pub(super) fn new(now: Nanos) -> Self {
        Self::with_window(now, WINDOW)
    }

    /// As [`Self::new`], with windows of this length.
    pub(super) fn with_window(now: Nanos, window: Duration) -> Self {
        Self {
            limits: BTreeMap::new(),
            left_out: BTreeMap::new(),
            window,
            counters: MAX_SOURCES_PER_LIMIT,
            began: now,
            before_began: now,
        }
    }

    /// As [`Self::new`], with this number of counters for each limit.
    pub(super) fn with_counters(now: Nanos, counters: usize) -> Self {
        Self {
            counters,
            ..Self::new(now)
        }
    }

    /// Counts one packet, unless it is older than both windows.
    pub(super) fn observe(&mut self, packet: WeightedSample) {
        if packet.at < self.before_began {
            return;
        }
        if !self.limits.contains_key(&packet.limit) && self.limits.len() >= MAX_COUNTED_LIMITS {
            *self.left_out.entry(packet.limit).or_default() += packet.offered;
            return;
        }
        let followed = self
            .limits
            .entry(packet.limit)
            .or_insert_with(|| LimitSources::new(packet.revision, self.counters));
        if followed.revision != packet.revision {
            // The unit of tokens, or the keys, have changed.
            *followed = LimitSources::new(packet.revision, self.counters);
        }
        let window = &mut followed.filling;
        window.first = Some(window.first.map_or(packet.at, |first| first.min(packet.at)));
        window.offered += packet.offered;
        window.dropped += packet.dropped;
        window
            .sources
            .observe(packet.source, packet.offered, packet.dropped);
    }

    /// Begins the next window if the current one has ended.
    pub(super) fn rotate_windows(&mut self, now: Nanos) {
        if now - self.began < self.window {
            return;
        }
        // After a pause both windows are outdated.
        let paused = now - self.began >= 2 * self.window;
        self.before_began = if paused { now } else { self.began };
        self.began = now;
        for followed in self.limits.values_mut() {
            let filled = std::mem::replace(&mut followed.filling, Window::new(self.counters));
            followed.before = if paused {
                Window::new(self.counters)
            } else {
                filled
            };
        }
        self.limits
            .retain(|_, followed| followed.before.offered > 0);
        self.select_limits();
    }

    /// Selects the limits with the most traffic in the last window.
    fn select_limits(&mut self) {
        let left_out = std::mem::take(&mut self.left_out);
        if left_out.is_empty() {
            return;
        }
        let followed = self.limits.iter();
        let mut candidates: Vec<(u64, LimitId)> = followed
            .map(|(limit, followed)| (followed.before.offered, *limit))
            .chain(left_out.iter().map(|(limit, offered)| (*offered, *limit)))
            .collect();
        candidates.sort_unstable_by_key(|(offered, limit)| (Reverse(*offered), *limit));
        candidates.truncate(MAX_COUNTED_LIMITS);
        let chosen: BTreeSet<LimitId> = candidates.into_iter().map(|(_, limit)| limit).collect();
        self.limits.retain(|limit, _| chosen.contains(limit));
        // A free slot would go to the first limit with a packet, so reserve slots for the selected ones.
        for limit in chosen {
            self.limits
                .entry(limit)
                .or_insert_with(|| LimitSources::new(Revision::default(), self.counters));
        }
    }

    /// Removes limits that have changed.
    pub(super) fn retain(&mut self, keep: impl Fn(LimitId, Revision) -> bool) {
        self.limits
            .retain(|limit, followed| keep(*limit, followed.revision));
    }

    /// Returns true if a limit has traffic, but its sources are not counted.
    pub(super) fn is_left_out(&self, limit: LimitId) -> bool {
        self.left_out.contains_key(&limit)
    }

    /// Returns the limits whose sources are counted.
    pub(super) fn limits(&self) -> impl Iterator<Item = LimitId> + '_ {
        self.limits.keys().copied()
    }

    /// Returns the time over which the limit's packets were counted.
    pub(super) fn span(&self, limit: LimitId, now: Nanos) -> Duration {
        let first = self.limits.get(&limit).and_then(|followed| {
            let windows = [&followed.before, &followed.filling];
            windows.into_iter().find_map(|window| window.first)
        });
        (now - first.unwrap_or(self.before_began)).max(MIN_RATE_TIME)
    }

    /// Returns the tokens that all sources of the limit offered, and those of them that were dropped.
    pub(super) fn totals(&self, limit: LimitId) -> (u64, u64) {
        let Some(LimitSources {
            before, filling, ..
        }) = self.limits.get(&limit)
        else {
            return (0, 0);
        };
        (
            before.offered + filling.offered,
            before.dropped + filling.dropped,
        )
    }

    /// Returns up to `most` of the limit's heaviest sources, ordered by the lower bound of their traffic.
    pub(super) fn top(&self, limit: LimitId, most: usize) -> Vec<Traffic> {
        let Some(followed) = self.limits.get(&limit) else {
            return Vec::new();
        };
        let (before, filling) = (&followed.before.sources, &followed.filling.sources);
        let sources: BTreeSet<Prefix> = before
            .counters()
            .chain(filling.counters())
            .map(|counter| counter.source)
            .collect();
        let mut traffic: Vec<Traffic> = sources
            .into_iter()
            .map(|source| sum(before.of(source), filling.of(source)))
            .collect();
        traffic.sort_by_key(|one| (Reverse(one.lower_bound()), Reverse(one.offered), one.source));
        traffic.truncate(most);
        traffic
    }

    /// Returns the traffic of one source; `None` if the limit's sources are not counted.
    pub(super) fn of(&self, limit: LimitId, source: Prefix) -> Option<Traffic> {
        if self.is_left_out(limit) {
            return None;
        }
        Some(match self.limits.get(&limit) {
            Some(followed) => sum(
                followed.before.sources.of(source),
                followed.filling.sources.of(source),
            ),
            None => Traffic {
                source,
                offered: 0,
                dropped: 0,
                error: 0,
                samples: 0,
            },
        })
    }
}

const fn sum(before: Counter, filling: Counter) -> Traffic {
    Traffic {
        source: filling.source,
        offered: before.offered + filling.offered,
        dropped: before.dropped + filling.dropped,
        error: before.error + filling.error,
        samples: before.samples + filling.samples,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: u64 = 1_000_000_000;

    fn source(number: u32) -> Prefix {
        Prefix::containing(std::net::Ipv4Addr::from(number).into(), 32).unwrap()
    }

    fn observed(at_s: u64, limit: u64, number: u32, offered: u64) -> WeightedSample {
        WeightedSample {
            at: Nanos(at_s * SECOND),
            limit: LimitId(limit),
            revision: Revision(1),
            source: source(number),
            offered,
            dropped: offered / 2,
        }
    }

    fn order(heaviest: &TopSources, limit: u64) -> Vec<Prefix> {
        let top = heaviest.top(LimitId(limit), 3);
        top.iter().map(|one| one.source).collect()
    }

    #[test]
    fn heaviest_sources_come_first() {
        let mut heaviest = TopSources::new(Nanos::ZERO);
        for (number, offered) in [(1, 10), (2, 500), (3, 70), (4, 1), (2, 500)] {
            heaviest.observe(observed(1, 7, number, offered));
        }
        assert_eq!(order(&heaviest, 7), [source(2), source(3), source(1)]);
        let first = heaviest.top(LimitId(7), 1)[0];
        assert_eq!((first.offered, first.dropped, first.error), (1_000, 500, 0));
        assert!(heaviest.top(LimitId(8), 3).is_empty(), "of this limit only");
        assert_eq!(heaviest.of(LimitId(7), source(9)).unwrap().offered, 0);
    }

    #[test]
    fn results_cover_two_windows() {
        let mut heaviest = TopSources::new(Nanos::ZERO);
        heaviest.observe(observed(4, 7, 1, 100));
        heaviest.rotate_windows(Nanos(10 * SECOND));
        heaviest.observe(observed(11, 7, 1, 10));
        heaviest.observe(observed(11, 7, 2, 60));
        assert_eq!(order(&heaviest, 7), [source(1), source(2)]);
        assert_eq!(heaviest.of(LimitId(7), source(1)).unwrap().offered, 110);
        let span = heaviest.span(LimitId(7), Nanos(14 * SECOND));
        assert_eq!(span, Duration::from_secs(10), "since its first packet");
        heaviest.rotate_windows(Nanos(20 * SECOND));
        assert_eq!(order(&heaviest, 7), [source(2), source(1)]);
        heaviest.rotate_windows(Nanos(30 * SECOND));
        assert!(heaviest.limits.is_empty(), "idle limits are removed");
    }

    #[test]
    fn old_windows_are_dropped_after_a_pause() {
        let mut heaviest = TopSources::new(Nanos::ZERO);
        heaviest.observe(observed(4, 7, 1, 100));
        heaviest.rotate_windows(Nanos(1_000 * SECOND));
        assert!(order(&heaviest, 7).is_empty());
        heaviest.observe(observed(4, 7, 1, 100));
        assert!(order(&heaviest, 7).is_empty(), "sampled before the window");
    }

    #[test]
    fn a_changed_limit_starts_from_zero() {
        let mut heaviest = TopSources::new(Nanos::ZERO);
        heaviest.observe(observed(1, 7, 1, 100));
        heaviest.observe(WeightedSample {
            revision: Revision(2),
            ..observed(1, 7, 2, 5)
        });
        assert_eq!(order(&heaviest, 7), [source(2)]);
        heaviest.retain(|_, revision| revision == Revision(1));
        assert!(order(&heaviest, 7).is_empty());
    }

    #[test]
    fn limits_with_the_most_traffic_are_counted() {
        let mut heaviest = TopSources::new(Nanos::ZERO);
        for limit in 0..MAX_COUNTED_LIMITS as u64 {
            heaviest.observe(observed(1, limit, 1, 100 + limit));
        }
        heaviest.observe(observed(1, 1_000, 1, 150));
        heaviest.observe(observed(1, 1_001, 1, 99));
        assert!(heaviest.is_left_out(LimitId(1_000)));
        assert_eq!(heaviest.of(LimitId(1_000), source(1)), None);
        heaviest.rotate_windows(Nanos(10 * SECOND));
        heaviest.observe(observed(11, 1_000, 1, 150));
        heaviest.observe(observed(11, 1_001, 1, 99));
        assert_eq!(order(&heaviest, 1_000), [source(1)]);
        assert!(heaviest.is_left_out(LimitId(1_001)));
        assert!(heaviest.limits.len() <= MAX_COUNTED_LIMITS);
        assert!(
            order(&heaviest, 0).is_empty(),
            "the limit with the least traffic was replaced"
        );
    }

    #[test]
    fn many_small_sources_do_not_hide_a_heavy_one() {
        let mut heaviest = TopSources::new(Nanos::ZERO);
        for number in 0..100_000 {
            heaviest.observe(observed(1, 7, 1_000 + number, 1));
            if number % 50 == 0 {
                heaviest.observe(observed(1, 7, 1, 1));
            }
        }
        let first = heaviest.top(LimitId(7), 1)[0];
        assert_eq!(first.source, source(1));
        assert!(
            first.lower_bound() <= 2_000 && first.offered >= 2_000,
            "{first:?}"
        );
        assert!(first.error <= 102_000 / MAX_SOURCES_PER_LIMIT as u64);
    }
}
