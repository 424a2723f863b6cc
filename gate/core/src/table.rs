//! The counters of a server, in bounded memory.

use alloc::{collections::BTreeMap, vec, vec::Vec};
use core::{mem, time::Duration};

use crate::{
    Charge, Counter, Key, Outcome, PARTITIONS, Partition, TICK, Time, Verdict, counter::Excess,
    key::GROUPS,
};

/// Number of counters after which a sweep stops, so that requests wait for less than a millisecond.
/// The next sweep continues there.
const SWEEP_BUDGET: usize = 16_384;
/// Maximum time between two sweeps of a partition, in case the wall clock jumps forward.
const MAX_SWEEP_INTERVAL: Duration = Duration::from_secs(60);

/// Counters by partition. They are in trees: no choice of keys makes a tree slow, it never pauses to
/// grow, and its memory follows the number of keys.
///
/// Invariants: `total` and `groups` count the stored keys, and `total` is at most twice `max_keys`.
/// No counter is removed before it has expired.
#[derive(Debug)]
pub(crate) struct Table {
    shards: Vec<Shard>,
    groups: Vec<usize>,
    total: usize,
    /// Bound of keys for each group of limits, so that a flood of one limit's keys leaves room for
    /// other limits.
    max_keys: usize,
    /// The partition that was swept last.
    cursor: u8,
}

#[derive(Clone, Debug, Default)]
struct Shard {
    counters: BTreeMap<Key, Counter>,
    sweep_at: Duration,
}

impl Table {
    pub(crate) fn new(max_keys: usize) -> Self {
        Self {
            shards: vec![Shard::default(); PARTITIONS],
            groups: vec![0; GROUPS],
            total: 0,
            max_keys,
            cursor: 0,
        }
    }

    pub(crate) const fn len(&self) -> usize {
        self.total
    }

    pub(crate) fn has_counters(&self, partition: Partition) -> bool {
        !self.shards[partition.index()].counters.is_empty()
    }

    /// Applies a charge. A new key beyond the bound is refused, once expired counters are removed.
    pub(crate) fn charge(&mut self, charge: Charge, excess: Excess, now: Time) -> Outcome {
        let key = charge.key;
        let stored = self.shards[key.partition().index()].counters.get_mut(&key);
        let (counter, outcome) = Counter::charged(stored.as_deref().copied(), charge, excess, now);
        if let Some(stored) = stored {
            *stored = counter;
        } else if !counter.lifetime(now).is_zero() {
            if !self.has_room(key) {
                self.sweep(now);
            }
            if !self.has_room(key) {
                return Outcome::refusal(Verdict::TooManyKeys, charge, outcome.reset);
            }
            self.insert(key, counter, now);
        }
        outcome
    }

    /// Removes the counters of a partition, and returns them for a message.
    pub(crate) fn take(&mut self, partition: Partition, now: Time) -> Vec<(Key, Counter)> {
        let counters = mem::take(&mut self.shards[partition.index()].counters);
        self.total -= counters.len();
        let mut taken = Vec::with_capacity(counters.len());
        for (key, counter) in counters {
            self.groups[key.group()] -= 1;
            if !counter.lifetime(now).is_zero() {
                taken.push((key, counter.exported(now)));
            }
        }
        taken
    }

    /// Adds a counter from a message. Only the bound of all keys applies, since the key is not new
    /// to the servers. Returns false if there is no room.
    pub(crate) fn merge(&mut self, key: Key, counter: Counter, now: Time) -> bool {
        let counter = counter.imported(now);
        let is_full = self.is_full();
        match self.shards[key.partition().index()].counters.get_mut(&key) {
            Some(stored) => *stored = stored.merged(counter, now),
            None if is_full => return false,
            None => self.insert(key, counter, now),
        }
        true
    }

    /// Removes expired counters from the partitions that have some.
    pub(crate) fn sweep(&mut self, now: Time) {
        let mut visited = 0;
        for _ in 0..PARTITIONS {
            self.cursor = self.cursor.wrapping_add(1);
            let shard = &mut self.shards[usize::from(self.cursor)];
            if shard.sweep_at > now.monotonic {
                continue;
            }
            visited += shard.counters.len();
            let mut shortest = MAX_SWEEP_INTERVAL;
            shard.counters.retain(|key, counter| {
                let lifetime = counter.lifetime(now);
                if lifetime.is_zero() {
                    self.groups[key.group()] -= 1;
                    self.total -= 1;
                    return false;
                }
                shortest = shortest.min(lifetime);
                true
            });
            shard.sweep_at = now.monotonic + shortest.max(TICK);
            if visited >= SWEEP_BUDGET {
                return;
            }
        }
    }

    /// Panics if an invariant is broken.
    pub(crate) fn check_invariants(&self) {
        let mut groups = vec![0; GROUPS];
        for key in self.shards.iter().flat_map(|shard| shard.counters.keys()) {
            groups[key.group()] += 1;
        }
        assert!(groups == self.groups, "the groups count other keys");
        assert_eq!(groups.iter().sum::<usize>(), self.total);
        assert!(self.total <= self.max_keys.saturating_mul(2));
    }

    fn is_full(&self) -> bool {
        self.total >= self.max_keys.saturating_mul(2)
    }

    fn has_room(&self, key: Key) -> bool {
        self.groups[key.group()] < self.max_keys && !self.is_full()
    }

    fn insert(&mut self, key: Key, counter: Counter, now: Time) {
        let shard = &mut self.shards[key.partition().index()];
        shard.counters.insert(key, counter);
        let expires_at = now.monotonic.saturating_add(counter.lifetime(now));
        shard.sweep_at = shard.sweep_at.min(expires_at);
        self.groups[key.group()] += 1;
        self.total += 1;
    }
}
