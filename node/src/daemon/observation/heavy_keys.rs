//! Heavy keys, which a host reports to the leader for limits whose keys have a budget over the whole fleet.
//!
//! A key may send little to each host, and still exceed its budget in the fleet. So a host reports each key
//! that sends more than a quarter of a member's even share, according to recent samples, whether its packets
//! passed or not.
//!
//! A key is detected if it has at least four samples in a window and sent more than 1/256 of the limit's
//! traffic on this host. At about 10,000 samples a second, that is 1/2,000 of all limited packets. Counts of
//! rare keys have an error of the square root of their samples. The reported rate is the lower bound of the
//! counters, so many sources with one packet each produce no heavy key.

use std::time::Duration;

use weir_model::{
    HeavyKey, HotKey, Limit, LimitId, Nanos, Policy, Term, UnitsPerSecond,
    hot::{MAX_HEAVY_KEYS, MAX_HEAVY_KEYS_PER_LIMIT},
};

use super::top_sources::{TopSources, WeightedSample};

/// Length of a window; results cover one to two windows. Shorter ones would detect keys sooner, but fewer of
/// them.
const WINDOW: Duration = Duration::from_secs(1);
/// Minimum number of samples from which a rate is computed.
const MIN_SAMPLES: u64 = 4;
/// Fraction of a member's even share from which on a key is reported: 1/4.
const SHARE_DIVISOR: u64 = 4;
/// Ticks between two lists. A leader drops a list after two seconds.
const TICKS_BETWEEN_LISTS: u32 = 5;

/// Detects heavy keys.
#[derive(Debug)]
pub(super) struct HeavyKeyDetector {
    seen: TopSources,
    ticks: u32,
    told: Term,
}

impl HeavyKeyDetector {
    /// Creates a detector without any observation.
    pub(super) fn new(now: Nanos) -> Self {
        Self {
            seen: TopSources::with_window(now, WINDOW),
            ticks: 0,
            told: Term(0),
        }
    }

    /// Counts a packet if the keys of its limit have a budget over the fleet.
    pub(super) fn observe(&mut self, packet: WeightedSample, limit: &Limit, policy: &Policy) {
        if limit.merges_keys(policy.fleet.max_members) {
            self.seen.observe(packet);
        }
    }

    /// Begins the next window if it is time. Call it each tick, before its samples.
    pub(super) fn rotate_windows(&mut self, now: Nanos) {
        self.seen.rotate_windows(now);
    }

    /// Removes limits that the new policy has changed.
    pub(super) fn set_policy(&mut self, policy: &Policy) {
        self.seen.retain(|id, revision| {
            let limit = policy.limit(id);
            limit.is_some_and(|limit| limit.revision == revision)
        });
    }

    /// Returns true if this tick's report should have a list: every few ticks, and for a new leader.
    pub(super) fn is_due(&mut self, leader: Term) -> bool {
        self.ticks += 1;
        let is_due = self.ticks >= TICKS_BETWEEN_LISTS || leader != self.told;
        if is_due {
            self.ticks = 0;
            self.told = leader;
        }
        is_due
    }

    /// Returns the hot keys, with their rate from `offered`, and the heavy keys. If there are too many, the
    /// heaviest ones.
    pub(super) fn list(
        &self,
        policy: &Policy,
        hot: &[HotKey],
        offered: impl Fn(LimitId) -> UnitsPerSecond,
        now: Nanos,
    ) -> Vec<HeavyKey> {
        let mut list: Vec<HeavyKey> = hot
            .iter()
            .map(|hot| HeavyKey {
                limit: hot.limit,
                key: hot.key,
                offered: offered(hot.id),
            })
            .collect();
        let limits = self.seen.limits().filter_map(|id| policy.limit(id));
        for limit in limits {
            let is_hot = |key: &HeavyKey| hot.iter().any(|hot| is_same(hot, key));
            let hot_keys = hot.iter().filter(|hot| hot.limit == limit.id).count();
            let room = MAX_HEAVY_KEYS_PER_LIMIT.saturating_sub(hot_keys);
            let heavy = self.heavy_keys(limit, policy, now);
            list.extend(heavy.filter(|key| !is_hot(key)).take(room));
        }
        list.truncate(MAX_HEAVY_KEYS);
        list
    }

    /// Returns the heavy keys of a limit, heaviest first.
    fn heavy_keys(
        &self,
        limit: &Limit,
        policy: &Policy,
        now: Nanos,
    ) -> impl Iterator<Item = HeavyKey> {
        let members = u64::from(policy.fleet.max_members);
        let least = limit.budget.rate.0 / (SHARE_DIVISOR * members);
        let nanos = self.seen.span(limit.id, now).as_nanos();
        let (id, scale) = (limit.id, limit.scale);
        let top = self.seen.top(limit.id, 2 * MAX_HEAVY_KEYS_PER_LIMIT);
        let known = top.into_iter().filter(|one| one.samples >= MIN_SAMPLES);
        let heavy = known.map(move |one| {
            let units = u128::from(one.lower_bound()) << scale.fraction_bits;
            let rate = units * 1_000_000_000 / nanos;
            HeavyKey {
                limit: id,
                key: one.source,
                offered: UnitsPerSecond(u64::try_from(rate).unwrap_or(u64::MAX)),
            }
        });
        heavy.filter(move |one| one.offered.0 > least)
    }
}

fn is_same(hot: &HotKey, key: &HeavyKey) -> bool {
    (hot.limit, hot.key) == (key.limit, key.key)
}

#[cfg(test)]
mod tests {
    use weir_model::prefix::Prefix;

    use super::*;

    const DOCUMENT: &str = r#"
        version = 1
        [fleet]
        max_members = 10
        [[limit]]
        name = "clients"
        per = { source_v4 = 32, source_v6 = 64 }
        promise = "elastic"
        rate = "4000 packets/s"
    "#;
    const MILLISECOND: u64 = 1_000_000;

    fn source(number: u32) -> Prefix {
        let address = std::net::Ipv4Addr::from(0xc612_0000 + number);
        Prefix::containing(address.into(), 32).unwrap()
    }

    /// Counts two seconds of samples, 1 in `one_in`, from sources with these rates.
    fn seen(policy: &Policy, one_in: u64, rates: &[(u32, u64)]) -> HeavyKeyDetector {
        let limit = &policy.limits[0];
        let mut heavy = HeavyKeyDetector::new(Nanos(0));
        let mut debts = vec![0; rates.len()];
        for ms in 0..2_000 {
            let now = Nanos(ms * MILLISECOND);
            if ms % 100 == 0 {
                heavy.rotate_windows(now);
            }
            for ((number, rate), debt) in rates.iter().zip(&mut debts) {
                *debt += rate;
                while *debt >= one_in * 1_000 {
                    *debt -= one_in * 1_000;
                    let packet = WeightedSample {
                        at: now,
                        limit: limit.id,
                        revision: limit.revision,
                        source: source(*number),
                        offered: one_in,
                        dropped: 0,
                    };
                    heavy.observe(packet, limit, policy);
                }
            }
        }
        heavy
    }

    fn list(heavy: &HeavyKeyDetector, policy: &Policy, hot: &[HotKey]) -> Vec<(Prefix, u64)> {
        let fraction = policy.limits[0].scale.fraction_bits;
        let units = UnitsPerSecond(7 << fraction);
        let now = Nanos(2_000 * MILLISECOND);
        let list = heavy.list(policy, hot, |_| units, now);
        list.iter()
            .map(|one| (one.key, one.offered.0 >> fraction))
            .collect()
    }

    #[test]
    fn keys_above_a_quarter_of_an_even_share_are_reported() {
        let policy = weir_language::parse(DOCUMENT).unwrap();
        for one_in in [1, 8] {
            let heavy = seen(&policy, one_in, &[(1, 90), (2, 130), (3, 900)]);
            let named = list(&heavy, &policy, &[]);
            let keys: Vec<_> = named.iter().map(|(key, _)| *key).collect();
            assert_eq!(keys, [source(3), source(2)], "1 in {one_in}: {named:?}");
            for ((_, found), rate) in named.iter().zip([900, 130]) {
                assert!(found.abs_diff(rate) <= 2 * one_in, "{found} of {rate}");
            }
        }
    }

    #[test]
    fn hot_keys_are_always_reported_once() {
        let policy = weir_language::parse(DOCUMENT).unwrap();
        let heavy = seen(&policy, 1, &[(1, 900), (2, 900)]);
        let hot = [1, 9].map(|number| HotKey::new(&policy.limits[0], source(number)));
        let named = list(&heavy, &policy, &hot);
        assert_eq!(named[..2], [(source(1), 7), (source(9), 7)]);
        assert_eq!(named[2].0, source(2));
        assert_eq!(named.len(), 3);
    }

    #[test]
    fn many_small_sources_do_not_hide_a_heavy_key() {
        let policy = weir_language::parse(DOCUMENT).unwrap();
        let limit = &policy.limits[0];
        let mut heavy = HeavyKeyDetector::new(Nanos(0));
        // Samples of 1 in 64 packets from a flood of 640,000 a second. The heavy key sends 1/50 of it.
        for number in 0..20_000_u64 {
            let is_heavy = number % 50 == 0;
            let packet = WeightedSample {
                at: Nanos(number * MILLISECOND / 10),
                limit: limit.id,
                revision: limit.revision,
                source: source(if is_heavy { 1 } else { 1_000 + number as u32 }),
                offered: 64,
                dropped: 0,
            };
            if number % 1_000 == 0 {
                heavy.rotate_windows(packet.at);
            }
            heavy.observe(packet, limit, &policy);
        }
        let named = list(&heavy, &policy, &[]);
        assert_eq!(named.len(), 1, "{named:?}");
        assert_eq!(named[0].0, source(1));
        assert!(named[0].1.abs_diff(12_800) < 4_000, "{named:?}");
    }

    #[test]
    fn limits_without_merged_keys_are_ignored() {
        for (from, to) in [("\"elastic\"", "\"local\""), ("= 10", "= 1")] {
            let document = DOCUMENT.replace(from, to);
            let policy = weir_language::parse(&document).unwrap();
            let heavy = seen(&policy, 1, &[(1, 9_000)]);
            assert!(list(&heavy, &policy, &[]).is_empty(), "{to}");
        }
    }

    #[test]
    fn a_list_is_due_every_few_ticks_and_for_a_new_leader() {
        let mut heavy = HeavyKeyDetector::new(Nanos(0));
        assert!(heavy.is_due(Term(3)), "the leader has no list yet");
        let due: Vec<u32> = (1..=12).filter(|_| heavy.is_due(Term(3))).collect();
        assert_eq!(due, [5, 10]);
        assert!(heavy.is_due(Term(4)));
        assert!(!heavy.is_due(Term(4)));
    }
}
