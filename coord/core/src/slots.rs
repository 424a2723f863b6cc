//! Dense indexes for identities, so that tables can be vectors.

use alloc::{collections::BTreeMap, vec::Vec};
use core::hash::{Hash, Hasher};

/// The number of slots after the previous result that a search checks first.
const NEARBY: usize = 16;

/// The index of a limit in the tables of a ledger.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct LimitSlot(pub(crate) u32);

/// The index of a node in the tables of a ledger.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct NodeSlot(pub(crate) u32);

impl LimitSlot {
    pub(crate) const fn index(self) -> usize {
        self.0 as usize
    }
}

impl NodeSlot {
    pub(crate) const fn index(self) -> usize {
        self.0 as usize
    }
}

/// A value derived from the rest of a state. It is left out of the state's hash.
#[derive(Clone, Debug, Default)]
pub(crate) struct Cached<T>(T);

impl<T> Cached<T> {
    pub(crate) const fn new(value: T) -> Self {
        Self(value)
    }
}

impl<T> core::ops::Deref for Cached<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.0
    }
}

impl<T> core::ops::DerefMut for Cached<T> {
    fn deref_mut(&mut self) -> &mut T {
        &mut self.0
    }
}

impl<T> Hash for Cached<T> {
    fn hash<H: Hasher>(&self, _: &mut H) {}
}

/// Assigns a small number to each key, and keeps it.
///
/// The numbers depend on the order in which keys arrive, so they may index tables but must not
/// affect decisions.
#[derive(Clone, Debug, Hash)]
pub(crate) struct Slots<K> {
    numbers: BTreeMap<K, u32>,
    /// Keys by number; `None` for a free number.
    keys: Vec<Option<K>>,
    free: Vec<u32>,
}

impl<K> Default for Slots<K> {
    fn default() -> Self {
        Self {
            numbers: BTreeMap::new(),
            keys: Vec::new(),
            free: Vec::new(),
        }
    }
}

impl<K: Copy + Ord> Slots<K> {
    /// Returns the number of a key; `None` if it has none.
    pub(crate) fn find(&self, key: K) -> Option<u32> {
        self.numbers.get(&key).copied()
    }

    /// Returns the number of a key, like [`Slots::find`], but faster for keys that arrive mostly in
    /// the order of their numbers. `after` is the position after the previous result, and is
    /// updated.
    pub(crate) fn find_after(&self, key: K, after: &mut u32) -> Option<u32> {
        let begin = (*after as usize).min(self.keys.len());
        let end = (begin + NEARBY).min(self.keys.len());
        let nearby = (*after..).zip(&self.keys[begin..end]);
        let found = nearby
            .into_iter()
            .find_map(|(slot, known)| (*known == Some(key)).then_some(slot))
            .or_else(|| self.find(key));
        if let Some(slot) = found {
            *after = slot + 1;
        }
        found
    }

    /// Returns the number of a key, and assigns one if it has none.
    pub(crate) fn insert(&mut self, key: K) -> u32 {
        if let Some(slot) = self.find(key) {
            return slot;
        }
        let slot = self.free.pop().unwrap_or_else(|| {
            self.keys.push(None);
            u32::try_from(self.keys.len() - 1).expect("fewer than 2^32 keys")
        });
        self.keys[slot as usize] = Some(key);
        self.numbers.insert(key, slot);
        slot
    }

    /// Removes a key and frees its number.
    pub(crate) fn remove(&mut self, key: K) {
        if let Some(slot) = self.numbers.remove(&key) {
            self.keys[slot as usize] = None;
            self.free.push(slot);
        }
    }

    /// Returns the largest number plus one.
    pub(crate) fn end(&self) -> usize {
        self.keys.len()
    }

    /// Returns all keys with their numbers, in the order of the keys.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (K, u32)> {
        self.numbers.iter().map(|(key, slot)| (*key, *slot))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_stable_and_reused() {
        let mut slots = Slots::default();
        assert_eq!(
            ["b", "a", "c", "a"].map(|key| slots.insert(key)),
            [0, 1, 2, 1]
        );
        slots.remove("a");
        assert_eq!(slots.find("a"), None);
        assert_eq!((slots.insert("d"), slots.end()), (1, 3));
        assert!(slots.iter().eq([("b", 0), ("c", 2), ("d", 1)]));
    }

    #[test]
    fn near_and_distant_keys_are_found() {
        let mut slots = Slots::default();
        for key in 0..100_u32 {
            slots.insert(key);
        }
        let mut after = 0;
        for key in [0, 1, 9, 80, 3, 99, 100, 4] {
            let expected = (key < 100).then_some(key);
            assert_eq!(slots.find_after(key, &mut after), expected);
        }
    }
}
