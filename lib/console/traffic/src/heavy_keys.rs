//! The keys that a limit refuses most, and those nearest to their limit.
//!
//! Refusals are counted with Space-Saving (Metwally, Agrawal and El Abbadi, "Efficient Computation of Frequent and
//! Top-k Elements in Data Streams", 2005): a key without a counter takes over the smallest one. Keys are hashed onto
//! small sets, each with its own lock, so that an update is a short scan, and threads rarely meet.

use std::{
    cmp::Reverse,
    mem,
    sync::{Mutex, MutexGuard, OnceLock, PoisonError},
    time::Duration,
};

use serde::{Deserialize, Serialize};

/// The time between two calls of [`HeavyKeys::rotate`]. A summary covers one to two of these.
pub const PERIOD: Duration = Duration::from_mins(1);
/// Maximum number of keys in each list of a summary.
pub const MAX_LISTED_KEYS: usize = 100;
/// The number of sets.
const SETS: usize = 16;
/// Maximum number of keys in each list of a set. Then the lightest one is replaced.
const KEYS_PER_SET: usize = 16;
/// A key is near its limit once it has used one in this many tokens.
const NEAR_FROM_ONE_IN: u64 = 10;

/// The summary of one limit, on one gate or on several.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct TopKeys {
    /// The refusals of all keys.
    pub refusals: u64,
    /// The keys with the most refusals.
    pub refused: Vec<RefusedKey>,
    /// The other keys that have used the largest part of their limit.
    pub nearest: Vec<NearKey>,
}

/// A key that a limit has refused.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RefusedKey {
    /// The values of `per`.
    pub key: String,
    /// Its refusals. The number is never too high.
    pub refusals: u64,
}

/// A key at its highest count.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NearKey {
    /// The values of `per`.
    pub key: String,
    /// The count.
    pub used: u32,
    /// Its burst, quota or slots.
    pub capacity: u32,
}

impl NearKey {
    /// Returns the used part of the capacity.
    #[must_use]
    pub fn part(&self) -> f64 {
        f64::from(self.used) / f64::from(self.capacity.max(1))
    }

    fn is_below(&self, used: u32, capacity: u32) -> bool {
        u64::from(self.used) * u64::from(capacity) < u64::from(used) * u64::from(self.capacity)
    }
}

impl TopKeys {
    /// Returns the refusals that the listed keys do not account for.
    #[must_use]
    pub fn unlisted(&self) -> u64 {
        self.refused
            .iter()
            .fold(self.refusals, |rest, one| rest.saturating_sub(one.refusals))
    }

    /// Adds another summary. Keys may then appear twice, until [`Self::keep`].
    pub(crate) fn add(&mut self, other: Self) {
        self.refusals = self.refusals.saturating_add(other.refusals);
        self.refused.extend(other.refused);
        self.nearest.extend(other.nearest);
    }

    /// Joins the entries of each key, and keeps the `most` heaviest ones, in order.
    pub(crate) fn keep(&mut self, most: usize) {
        self.refused.sort_by(|a, b| a.key.cmp(&b.key));
        self.refused.dedup_by(|next, sum| {
            let is_same = next.key == sum.key;
            if is_same {
                sum.refusals = sum.refusals.saturating_add(next.refusals);
            }
            is_same
        });
        self.nearest.retain(|near| {
            self.refused
                .binary_search_by(|one| one.key.cmp(&near.key))
                .is_err()
        });
        self.refused.sort_by_key(|one| Reverse(one.refusals));
        let highest_first = |a: &NearKey, b: &NearKey| b.part().total_cmp(&a.part());
        self.nearest
            .sort_by(|a, b| a.key.cmp(&b.key).then_with(|| highest_first(a, b)));
        self.nearest.dedup_by(|next, first| next.key == first.key);
        self.nearest.sort_by(highest_first);
        self.refused.truncate(most);
        self.nearest.truncate(most);
    }
}

/// The heavy keys of one limit on one gate. A key's `id` is a hash that clients cannot predict.
#[derive(Debug, Default)]
pub struct HeavyKeys {
    sets: OnceLock<Box<[Mutex<Set>; SETS]>>,
    previous_period: Mutex<TopKeys>,
}

#[derive(Clone, Debug, Default)]
struct Set {
    refused: Vec<Counter>,
    /// No counter is below this count, and those before `searched` are above it.
    least: u64,
    searched: usize,
    nearest: Vec<(u64, NearKey)>,
}

impl Set {
    /// Returns a smallest counter of a full set, which the caller must raise. Counts only grow, so a flood of new keys
    /// needs one scan for each round through the set.
    fn smallest(&mut self) -> &mut Counter {
        loop {
            if self.searched == self.refused.len() {
                self.least = self.refused.iter().map(|one| one.count).min().unwrap_or(0);
                self.searched = 0;
            }
            self.searched += 1;
            if self.refused[self.searched - 1].count == self.least {
                return &mut self.refused[self.searched - 1];
            }
        }
    }
}

#[derive(Clone, Debug)]
struct Counter {
    id: u64,
    /// The refusals of this key and of the counter's earlier keys.
    count: u64,
    /// Those of the earlier keys.
    inherited: u64,
    /// A key that takes over a counter gets its name only when it returns, so that a flood of new keys formats none.
    name: Option<String>,
}

impl HeavyKeys {
    /// Counts a refusal.
    pub fn refuse(&self, id: u64, name: impl FnOnce() -> String) {
        let mut set = self.set_of(id);
        let counters = &mut set.refused;
        if let Some(own) = counters.iter_mut().find(|one| one.id == id) {
            own.count += 1;
            own.name.get_or_insert_with(name);
        } else if counters.len() < KEYS_PER_SET {
            counters.push(Counter {
                id,
                count: 1,
                inherited: 0,
                name: Some(name()),
            });
        } else {
            let least = set.smallest();
            *least = Counter {
                id,
                count: least.count + 1,
                inherited: least.count,
                name: None,
            };
        }
    }

    /// Notes the count of a key after an admitted request.
    pub fn admit(&self, id: u64, used: u64, capacity: u32, name: impl FnOnce() -> String) {
        let used = u32::try_from(used).map_or(capacity, |used| used.min(capacity));
        if used == 0 || u64::from(used) * NEAR_FROM_ONE_IN < capacity.into() {
            return;
        }
        let keys = &mut self.set_of(id).nearest;
        let entry = || {
            (
                id,
                NearKey {
                    key: name(),
                    used,
                    capacity,
                },
            )
        };
        if let Some((_, own)) = keys.iter_mut().find(|one| one.0 == id) {
            if own.used < used || own.capacity != capacity {
                (own.used, own.capacity) = (used, capacity);
            }
        } else if keys.len() < KEYS_PER_SET {
            keys.push(entry());
        } else if keys.iter().any(|(_, one)| one.is_below(used, capacity))
            && let Some(least) = keys
                .iter_mut()
                .min_by(|a, b| a.1.part().total_cmp(&b.1.part()))
        {
            *least = entry();
        }
    }

    /// Begins a new period, and forgets the one before the last.
    pub fn rotate(&self) {
        let mut previous = lock(&self.previous_period);
        *previous = self.summarise(mem::take);
        previous.keep(MAX_LISTED_KEYS);
    }

    /// Returns the `most` heaviest keys of this period and the previous one.
    pub fn top(&self, most: usize) -> TopKeys {
        let previous = lock(&self.previous_period);
        let mut top = self.summarise(|set| set.clone());
        top.add(previous.clone());
        top.keep(most.min(MAX_LISTED_KEYS));
        top
    }

    fn summarise(&self, read: impl Fn(&mut Set) -> Set) -> TopKeys {
        let mut top = TopKeys::default();
        for set in self.sets.get().into_iter().flat_map(|sets| sets.iter()) {
            let Set {
                refused, nearest, ..
            } = read(&mut lock(set));
            for Counter {
                count,
                inherited,
                name,
                ..
            } in refused
            {
                top.refusals += count;
                top.refused.extend(name.map(|key| RefusedKey {
                    key,
                    refusals: count - inherited,
                }));
            }
            top.nearest.extend(nearest.into_iter().map(|(_, key)| key));
        }
        top
    }

    fn set_of(&self, id: u64) -> MutexGuard<'_, Set> {
        lock(&self.sets.get_or_init(Box::default)[id as usize % SETS])
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ten_keys_with_one_percent_each_are_found_among_100_000_on_three_gates() {
        for seed in 0..50 {
            let mut random = fastrand::Rng::with_seed(seed);
            let ids = Vec::from_iter((0..100_000).map(|_| random.u64(..)));
            let mut clients =
                Vec::from_iter((10..100_000).chain((0..11_110).map(|turn| turn % 10)));
            random.shuffle(&mut clients);
            let gates: [HeavyKeys; 3] = Default::default();
            for &client in &clients {
                gates[random.usize(..3)].refuse(ids[client], || client.to_string());
            }
            let mut sum = TopKeys::default();
            gates.iter().for_each(|gate| sum.add(gate.top(10)));
            sum.keep(10);
            assert_eq!(
                (sum.refused.len(), sum.refusals),
                (10, clients.len() as u64)
            );
            for one in &sum.refused {
                assert!(
                    one.key.len() == 1 && (1_055..=1_111).contains(&one.refusals),
                    "seed {seed}: {one:?}"
                );
            }
        }
    }

    #[test]
    fn the_nearest_keys_are_not_the_refused_ones_and_all_end_after_two_periods() {
        let keys = HeavyKeys::default();
        for id in 0..=10_000 {
            keys.admit(id, id, 10_000, || id.to_string());
        }
        keys.admit(9_999, 5_000, 10_000, || unreachable!("it has a name"));
        keys.refuse(10_000, || "10000".into());
        keys.rotate();
        keys.refuse(10_000, || "10000".into());
        let top = keys.top(2);
        assert_eq!(
            Vec::from_iter(top.nearest.iter().map(|one| one.used)),
            [9_999, 9_998]
        );
        assert_eq!((top.refused[0].refusals, top.unlisted()), (2, 0));
        keys.rotate();
        keys.rotate();
        assert_eq!(keys.top(2), TopKeys::default());
    }
}
