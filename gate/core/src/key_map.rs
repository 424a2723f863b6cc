//! A map for keys, which are hashes already.

use alloc::vec::Vec;
use core::mem;

use crate::key::Key;

/// The mean length of the runs at which their number doubles. At an eighth of it, their number falls again.
const MAX_MEAN_RUN: usize = 8;
/// The longest run that is read as a whole. Its cache lines then load at the same time.
const MAX_SCANNED_RUN: usize = 2 * MAX_MEAN_RUN;

/// Short sorted runs, of which the bits after a key's partition select one. A lookup waits for memory about twice,
/// where a tree waits on each level, and runs have hardly any spare room.
///
/// Keys that are chosen to share a run make its lookups logarithmic and its insertions linear. Finding `n` of them
/// takes about `32 n²` hashes, even with the seed. Growth moves all entries, so keep a map for each partition if they
/// are many.
///
/// Invariants: the number of runs is 0 or a power of two, and `len` counts their entries.
#[derive(Clone, Debug)]
pub struct KeyMap<V> {
    runs: Vec<Vec<(Key, V)>>,
    len: usize,
}

impl<V> Default for KeyMap<V> {
    fn default() -> Self {
        Self {
            runs: Vec::new(),
            len: 0,
        }
    }
}

impl<V> KeyMap<V> {
    pub(crate) const fn len(&self) -> usize {
        self.len
    }

    pub(crate) const fn is_empty(&self) -> bool {
        self.len == 0
    }

    pub(crate) fn get(&self, key: Key) -> Option<&V> {
        let run = self.runs.get(self.run_of(key))?;
        search(run, key).ok().map(|index| &run[index].1)
    }

    pub(crate) fn value_mut(&mut self, key: Key) -> Option<&mut V> {
        let number = self.run_of(key);
        let run = self.runs.get_mut(number)?;
        search(run, key).ok().map(|index| &mut run[index].1)
    }

    /// Adds a key, or replaces its value.
    pub fn insert(&mut self, key: Key, value: V) {
        if self.len >= self.runs.len() * MAX_MEAN_RUN {
            self.rebuild();
        }
        let number = self.run_of(key);
        let run = &mut self.runs[number];
        match search(run, key) {
            Ok(index) => run[index].1 = value,
            Err(index) => {
                if run.len() == run.capacity() {
                    run.reserve_exact(2 + run.len() / 8);
                }
                run.insert(index, (key, value));
                self.len += 1;
            }
        }
    }

    pub(crate) fn remove(&mut self, key: Key) {
        let number = self.run_of(key);
        if let Some(run) = self.runs.get_mut(number)
            && let Ok(index) = search(run, key)
        {
            run.remove(index);
            self.len -= 1;
            trim(run);
        }
    }

    /// Removes the entries for which `is_kept` returns false, and frees their memory.
    pub fn retain(&mut self, mut is_kept: impl FnMut(Key, &V) -> bool) {
        self.len = 0;
        for run in &mut self.runs {
            run.retain(|(key, value)| is_kept(*key, value));
            self.len += run.len();
            trim(run);
        }
        if self.len + 1 < self.runs.len() {
            self.rebuild();
        }
    }

    /// Returns all entries. Those of one partition have the order of their keys.
    pub fn iter(&self) -> impl Iterator<Item = (Key, &V)> {
        self.runs.iter().flatten().map(|(key, value)| (*key, value))
    }

    pub(crate) fn keys(&self) -> impl Iterator<Item = Key> {
        self.iter().map(|(key, _)| key)
    }

    const fn run_of(&self, Key([hash, _]): Key) -> usize {
        (((hash << u8::BITS) as u128 * self.runs.len() as u128) >> u64::BITS) as usize
    }

    /// Moves the entries into the fewest runs that have room for one more.
    #[cold]
    fn rebuild(&mut self) {
        let Self { runs, len } = mem::take(self);
        self.runs
            .resize_with((len / MAX_MEAN_RUN + 1).next_power_of_two(), Vec::new);
        for (key, value) in runs.into_iter().flatten() {
            self.insert(key, value);
        }
    }
}

/// Returns the position of a key, or else the one at which it belongs.
fn search<V>(run: &[(Key, V)], key: Key) -> Result<usize, usize> {
    let number = |Key([high, low]): Key| u128::from(high) << u64::BITS | u128::from(low);
    let is_before = |entry: &(Key, V)| number(entry.0) < number(key);
    let index = match run.len() {
        ..=MAX_SCANNED_RUN => run.iter().filter(|entry| is_before(entry)).count(),
        _ => run.partition_point(is_before),
    };
    match run.get(index) {
        Some((found, _)) if *found == key => Ok(index),
        _ => Err(index),
    }
}

fn trim<T>(run: &mut Vec<T>) {
    if run.capacity() > 2 * (run.len() + 1) {
        run.shrink_to_fit();
    }
}

#[cfg(test)]
mod tests {
    use alloc::collections::BTreeMap;

    use weir_bucket::mix;

    use super::*;

    #[test]
    fn it_behaves_as_a_tree_with_even_and_with_crowded_keys() {
        for seed in 0..24 {
            let mut map = KeyMap::default();
            let mut tree = BTreeMap::new();
            for step in 1..4_000 {
                let random = mix(seed << 32 | step);
                // These seeds put all keys into one partition, and the higher ones into few runs.
                let is_one_partition = seed >= 8;
                let key = Key([mix(random % 499) >> seed, random % 2]);
                assert_eq!(map.get(key), tree.get(&key), "seed {seed}");
                if step % 1_000 == 0 {
                    map.retain(|_, value| value % 16 == 1);
                    tree.retain(|_, value| *value % 16 == 1);
                    assert!(map.runs.len() <= map.len() + 1, "seed {seed}");
                    assert!(
                        !is_one_partition || map.keys().eq(tree.keys().copied()),
                        "seed {seed}"
                    );
                } else if step % 4 == 0 {
                    map.remove(key);
                    tree.remove(&key);
                } else {
                    map.insert(key, step);
                    tree.insert(key, step);
                }
                assert_eq!(map.len(), tree.len(), "seed {seed}");
            }
        }
    }
}
