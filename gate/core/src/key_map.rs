//! A map for keys, which are hashes already.

use alloc::{collections::BTreeMap, vec, vec::Vec};
use core::{cmp::Ordering, fmt, iter, mem};

use crate::key::Key;

/// The entries of a page. All pages have the same size, so a map that grows reuses the memory that it frees.
const PAGE_ENTRIES: usize = 64;
/// The mean number of entries in a run.
const MEAN_RUN: usize = 2;
/// The pages are written anew when one part in this number of their entries, and [`MIN_CHANGES`], were added or removed.
const CHANGES_DIVISOR: usize = 16;
const MIN_CHANGES: usize = 8;

/// Sorted entries without gaps, and a small tree for the latest ones. The bits after a key's partition select a short
/// run of the sorted entries. So a lookup waits for memory about once, where a tree waits on each level.
///
/// No choice of keys makes a lookup worse than logarithmic. Now and then a change moves all entries, so keep a map for
/// each partition. In a map with several, the runs do not help.
///
/// Invariants: all pages but the last are full. No key is both in `pages` and in `added`. `removed` counts the entries
/// without a value.
#[derive(Clone)]
pub(crate) struct KeyMap<V> {
    pages: Vec<Vec<(Key, Option<V>)>>,
    /// The position of the first entry of each run, followed by the number of entries in `pages`.
    starts: Vec<u32>,
    added: BTreeMap<Key, V>,
    removed: usize,
}

impl<V> Default for KeyMap<V> {
    fn default() -> Self {
        Self {
            pages: Vec::new(),
            starts: Vec::new(),
            added: BTreeMap::new(),
            removed: 0,
        }
    }
}

/// Shows only the entries, so that a model checker takes maps with different histories for equal.
impl<V: fmt::Debug> fmt::Debug for KeyMap<V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.iter()).finish()
    }
}

impl<V> KeyMap<V> {
    pub(crate) fn len(&self) -> usize {
        self.paged() - self.removed + self.added.len()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.len() == 0
    }

    pub(crate) fn get(&self, key: Key) -> Option<&V> {
        match self.position(key) {
            Some(position) => self.entry(position).1.as_ref(),
            None => self.added.get(&key),
        }
    }

    pub(crate) fn value_mut(&mut self, key: Key) -> Option<&mut V> {
        match self.position(key) {
            Some(position) => self.slot(position).as_mut(),
            None => self.added.get_mut(&key),
        }
    }

    /// Adds a key, or replaces its value.
    pub(crate) fn insert(&mut self, key: Key, value: V) {
        if let Some(position) = self.position(key) {
            self.removed -= usize::from(self.slot(position).replace(value).is_none());
        } else {
            self.added.insert(key, value);
            self.rebuild_if_due();
        }
    }

    pub(crate) fn remove(&mut self, key: Key) {
        if let Some(position) = self.position(key) {
            self.removed += usize::from(self.slot(position).take().is_some());
            self.rebuild_if_due();
        } else {
            self.added.remove(&key);
        }
    }

    /// Removes the entries for which `is_kept` returns false, and frees their memory if they are many.
    pub(crate) fn retain(&mut self, mut is_kept: impl FnMut(Key, &V) -> bool) {
        for (key, slot) in self.pages.iter_mut().flatten() {
            self.removed += usize::from(slot.take_if(|value| !is_kept(*key, value)).is_some());
        }
        self.added.retain(|key, value| is_kept(*key, value));
        self.rebuild_if_due();
    }

    /// Returns all entries in the order of their keys.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (Key, &V)> {
        let paged = self.pages.iter().flatten();
        merged(
            paged.filter_map(|(key, slot)| Some((*key, slot.as_ref()?))),
            self.added.iter().map(|(key, value)| (*key, value)),
        )
    }

    pub(crate) fn keys(&self) -> impl Iterator<Item = Key> {
        self.iter().map(|(key, _)| key)
    }

    /// Returns the number of entries in `pages`, including the removed ones.
    fn paged(&self) -> usize {
        self.starts.last().map_or(0, |&end| end as usize)
    }

    fn entry(&self, position: usize) -> &(Key, Option<V>) {
        &self.pages[position / PAGE_ENTRIES][position % PAGE_ENTRIES]
    }

    fn slot(&mut self, position: usize) -> &mut Option<V> {
        &mut self.pages[position / PAGE_ENTRIES][position % PAGE_ENTRIES].1
    }

    /// Returns the position of a key in `pages`.
    #[inline]
    fn position(&self, key: Key) -> Option<usize> {
        let run = run_of(key, self.starts.len().checked_sub(1)?);
        let mut start = self.starts[run] as usize;
        let mut end = self.starts[run + 1] as usize;
        while start < end {
            let middle = start.midpoint(end);
            match self.entry(middle).0.cmp(&key) {
                Ordering::Less => start = middle + 1,
                Ordering::Equal => return Some(middle),
                Ordering::Greater => end = middle,
            }
        }
        None
    }

    fn rebuild_if_due(&mut self) {
        let most = self.paged() / CHANGES_DIVISOR + MIN_CHANGES;
        if self.added.len() + self.removed > most || self.is_empty() {
            self.rebuild();
        }
    }

    /// Moves all entries into new pages.
    #[cold]
    fn rebuild(&mut self) {
        let length = self.len();
        let Self { pages, added, .. } = mem::take(self);
        let paged = pages.into_iter().flatten();
        let mut entries = merged(
            paged.filter_map(|(key, slot)| Some((key, slot?))),
            added.into_iter(),
        );
        self.pages.reserve_exact(length.div_ceil(PAGE_ENTRIES));
        for start in (0..length).step_by(PAGE_ENTRIES) {
            let mut page = Vec::with_capacity(length.min(PAGE_ENTRIES));
            let next = entries.by_ref().take(PAGE_ENTRIES.min(length - start));
            page.extend(next.map(|(key, value)| (key, Some(value))));
            self.pages.push(page);
        }
        if let Some(last) = length.checked_sub(1) {
            let is_one_partition = self.entry(0).0.partition() == self.entry(last).0.partition();
            self.index(if is_one_partition {
                length.div_ceil(MEAN_RUN)
            } else {
                1
            });
        }
    }

    /// Divides the entries in `pages` into runs.
    fn index(&mut self, runs: usize) {
        self.starts = vec![0; runs + 1];
        for (key, _) in self.pages.iter().flatten() {
            self.starts[run_of(*key, runs) + 1] += 1;
        }
        for run in 0..runs {
            self.starts[run + 1] += self.starts[run];
        }
    }
}

const fn run_of(Key([hash, _]): Key, runs: usize) -> usize {
    (((hash << u8::BITS) as u128 * runs as u128) >> u64::BITS) as usize
}

/// Returns the entries of two sorted sequences in the order of their keys.
fn merged<V>(
    one: impl Iterator<Item = (Key, V)>,
    other: impl Iterator<Item = (Key, V)>,
) -> impl Iterator<Item = (Key, V)> {
    let (mut one, mut other) = (one.peekable(), other.peekable());
    iter::from_fn(move || match (one.peek(), other.peek()) {
        (Some((first, _)), Some((second, _))) if first < second => one.next(),
        (_, Some(_)) => other.next(),
        (_, None) => one.next(),
    })
}

#[cfg(test)]
mod tests {
    use weir_bucket::mix;

    use super::*;

    #[test]
    fn it_behaves_as_a_tree_with_even_and_with_crowded_keys() {
        for seed in 0..24 {
            let mut map = KeyMap::default();
            let mut tree = BTreeMap::new();
            for step in 1..4_000 {
                let random = mix(seed << 32 | step);
                // Seeds from 8 on put all keys into one partition, and the higher ones into few runs.
                let key = Key([mix(random % 499) >> seed, random % 2]);
                assert_eq!(map.get(key), tree.get(&key), "seed {seed}");
                assert_eq!(map.value_mut(key), tree.get_mut(&key), "seed {seed}");
                if step % 1_000 == 0 {
                    map.retain(|_, value| value % 16 == 1);
                    tree.retain(|_, value| *value % 16 == 1);
                } else if step % 4 == 0 {
                    map.remove(key);
                    tree.remove(&key);
                } else {
                    map.insert(key, step);
                    tree.insert(key, step);
                }
                assert_eq!(map.len(), tree.len(), "seed {seed}");
                assert!(map.paged() <= 2 * map.len() + MIN_CHANGES, "seed {seed}");
                if step % 50 == 0 {
                    let entries = tree.iter().map(|(key, value)| (*key, value));
                    assert!(map.iter().eq(entries), "seed {seed}");
                }
            }
        }
    }
}
