//! The atomic numbers that calls add to.

use std::{
    array,
    collections::HashMap,
    sync::{
        Arc, PoisonError, RwLock,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use weir_counting::Metric;
use weir_gate_core::descriptors::Hits;

use super::{
    names,
    snapshot::{EVENTS, Event, HIT_NAMES, Snapshot},
    times::TimeCounters,
};

/// Maximum number of names with values from requests. Further hits count under the path of their limit,
/// or under [`OTHERS`].
const MAX_NAMES_FROM_REQUESTS: usize = 10_000;
/// Maximum number of unknown domains with a counter of their own. Further ones count under [`OTHERS`].
const MAX_UNKNOWN_DOMAINS: usize = 100;
/// Maximum length of a name from a request. A longer one is treated as one beyond the bounds above.
const MAX_NAME_BYTES: usize = 1_024;
/// Maximum number of limits that keep their metrics after they were removed. Beyond it all are dropped.
const MAX_REMOVED_LIMITS: usize = 10_000;
/// The domain, and the key, under which hits without a name of their own count.
const OTHERS: &str = "_other";

/// The hits of one name, in the order of [`HIT_NAMES`].
#[derive(Debug, Default)]
pub(crate) struct HitCounters([AtomicU64; HIT_NAMES.len()]);

impl HitCounters {
    pub(crate) fn add(&self, hits: Hits, is_cached: bool) {
        let cached = if is_cached { hits.over } else { 0 };
        let all = [
            hits.total,
            hits.within,
            hits.near,
            hits.over,
            cached,
            hits.shadow,
            hits.negative,
        ];
        for (counter, hits) in self.0.iter().zip(all) {
            if hits != 0 {
                counter.fetch_add(hits, Relaxed);
            }
        }
    }
}

/// Counters by name.
#[derive(Debug, Default)]
struct Named<T>(RwLock<HashMap<Arc<str>, Arc<T>>>);

impl<T: Default> Named<T> {
    /// Returns the counter of a name, or `None` if the name is new and there are `most` already.
    fn find_or_add(&self, name: &str, most: usize) -> Option<Arc<T>> {
        let known = self.0.read().unwrap_or_else(PoisonError::into_inner);
        match known.get(name) {
            Some(found) => return Some(found.clone()),
            None if known.len() >= most => return None,
            None => drop(known),
        }
        let mut known = self.0.write().unwrap_or_else(PoisonError::into_inner);
        let has_room = known.len() < most || known.contains_key(name);
        has_room.then(|| known.entry(name.into()).or_default().clone())
    }

    /// Drops the counters that nothing else refers to, if there are more than `most` counters.
    fn drop_unused_beyond(&self, most: usize) {
        let mut known = self.0.write().unwrap_or_else(PoisonError::into_inner);
        if known.len() > most {
            known.retain(|_, counter| Arc::strong_count(counter) > 1);
        }
    }

    /// Returns all counters, so that the lock is free while they are formatted.
    fn all(&self) -> Vec<(Arc<str>, Arc<T>)> {
        let known = self.0.read().unwrap_or_else(PoisonError::into_inner);
        let all = known.iter();
        all.map(|(name, counter)| (name.clone(), counter.clone()))
            .collect()
    }
}

/// All metrics of a service.
#[derive(Debug, Default)]
pub(crate) struct Metrics {
    of_limits: Named<HitCounters>,
    of_requests: Named<HitCounters>,
    of_others: HitCounters,
    unknown_domains: Named<AtomicU64>,
    other_unknown_domains: AtomicU64,
    events: [AtomicU64; EVENTS],
    times: TimeCounters,
}

impl Metrics {
    /// Returns the counters of limits by their paths. They continue those of earlier configurations.
    pub(crate) fn of_limits<'a>(
        &self,
        paths: impl Iterator<Item = &'a str>,
    ) -> Vec<Arc<HitCounters>> {
        let counters = paths.map(|path| self.of_limits.find_or_add(path, usize::MAX));
        let counters: Vec<_> = counters.map(Option::unwrap_or_default).collect();
        self.of_limits
            .drop_unused_beyond(counters.len() + MAX_REMOVED_LIMITS);
        counters
    }

    /// Returns the counters of a name with values from a request, or `None` beyond the bounds.
    pub(crate) fn of_request(&self, name: &str) -> Option<Arc<HitCounters>> {
        self.bounded(&self.of_requests, name, MAX_NAMES_FROM_REQUESTS)
    }

    /// Returns the counters for hits without a name.
    pub(crate) const fn of_others(&self) -> &HitCounters {
        &self.of_others
    }

    pub(crate) fn count_unknown_domain(&self, domain: &str) {
        let own = self.bounded(&self.unknown_domains, domain, MAX_UNKNOWN_DOMAINS);
        let counter = own.as_deref().unwrap_or(&self.other_unknown_domains);
        counter.fetch_add(1, Relaxed);
    }

    fn bounded<T: Default>(&self, named: &Named<T>, name: &str, most: usize) -> Option<Arc<T>> {
        let name = Some(name).filter(|name| name.len() <= MAX_NAME_BYTES);
        let found = name.and_then(|name| named.find_or_add(name, most));
        if found.is_none() {
            self.count(Event::NameDropped);
        }
        found
    }

    pub(crate) fn count(&self, event: Event) {
        self.events[event as usize].fetch_add(1, Relaxed);
    }

    /// Counts a call over gRPC with its response time.
    pub(crate) fn count_call(&self, time: Duration) {
        self.times.add(time);
    }

    pub(crate) fn snapshot(&self, counting: Vec<Metric>) -> Snapshot {
        let read = |counter: &AtomicU64| counter.load(Relaxed);
        let mut snapshot = Snapshot {
            events: self.events.each_ref().map(read),
            times: self.times.read(),
            counting,
            ..Snapshot::default()
        };
        let mut add_hits = |name: &str, counters: &HitCounters| {
            let sums = snapshot.hits.entry(names::sanitized(name)).or_default();
            *sums = array::from_fn(|kind| sums[kind].wrapping_add(read(&counters.0[kind])));
        };
        for (name, counters) in [self.of_limits.all(), self.of_requests.all()].concat() {
            add_hits(&name, &counters);
        }
        if self.of_others.0.iter().any(|counter| read(counter) != 0) {
            add_hits(&format!("{OTHERS}.{OTHERS}"), &self.of_others);
        }
        let domains = self.unknown_domains.all();
        let domains = domains.iter().map(|(name, count)| (&**name, read(count)));
        let domains = domains.chain([(OTHERS, read(&self.other_unknown_domains))]);
        for (domain, count) in domains.filter(|(_, count)| *count != 0) {
            let sum = snapshot.unknown_domains.entry(names::sanitized(domain));
            *sum.or_default() += count;
        }
        snapshot
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_from_requests_are_bounded() {
        let metrics = Metrics::default();
        assert!(
            metrics
                .of_request(&"x".repeat(MAX_NAME_BYTES + 1))
                .is_none()
        );
        let names = (0..MAX_NAMES_FROM_REQUESTS + 5).map(|number| format!("edge.ip_{number}"));
        let named = names.filter_map(|name| metrics.of_request(&name));
        assert_eq!(named.count(), MAX_NAMES_FROM_REQUESTS);
        assert!(metrics.of_request("edge.ip_0").is_some());
        for number in 0..MAX_UNKNOWN_DOMAINS + 3 {
            metrics.count_unknown_domain(&number.to_string());
        }
        let snapshot = metrics.snapshot(Vec::new());
        assert_eq!(snapshot.hits.len(), MAX_NAMES_FROM_REQUESTS);
        assert_eq!(snapshot.unknown_domains.len(), MAX_UNKNOWN_DOMAINS + 1);
        assert_eq!(snapshot.unknown_domains[OTHERS], 3);
        assert_eq!(snapshot.event(Event::NameDropped), 1 + 5 + 3);
    }

    #[test]
    fn metrics_of_removed_limits_are_bounded() {
        let metrics = Metrics::default();
        let many: Vec<String> = (0..MAX_REMOVED_LIMITS).map(|n| n.to_string()).collect();
        let names = || metrics.snapshot(Vec::new()).hits.len();
        metrics.of_limits(many.iter().map(String::as_str));
        metrics.of_limits(["a"].into_iter());
        assert_eq!(names(), MAX_REMOVED_LIMITS + 1);
        metrics.of_limits(["b"].into_iter());
        assert_eq!(names(), 1);
    }
}
