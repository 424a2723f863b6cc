//! The smallest hashes of all units that were seen, which are a uniform sample of them.

use alloc::vec::Vec;

use weir_model::experiment::MAX_ARMS;

/// Maximum number of sampled units. Beyond it, those with the smallest hashes stay.
pub const MAX_SAMPLED_UNITS: usize = 65_536;
/// Number of upper bits of a unit's hash that the sample keeps.
const SAMPLE_BITS: u32 = 40;

/// All entries are below this.
const END: u64 = (MAX_ARMS as u64) << SAMPLE_BITS;
/// The range of entries in one list. Hashes are uniform, so a request finds a short list without a search.
const LIST_RANGE: u64 = END / 512;
/// The first capacity of a list, which is enough for a gate with a thousand new units a second.
const LIST_CAPACITY: usize = 16;

/// A set of entries. An entry is the upper bits of a unit's hash, times [`MAX_ARMS`], plus its arm.
///
/// Invariants: each list ascends without repetition, and the last one is not empty.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Sample {
    lists: Vec<Vec<u64>>,
    /// The number of entries of each arm.
    sizes: [u64; MAX_ARMS],
}

impl Sample {
    /// Returns the sample with these entries; `None` if they are too many, or one is impossible.
    pub(crate) fn from_entries(entries: &[u64], arms: usize) -> Option<Self> {
        let mut sample = Self::default();
        let is_valid = entries.len() <= MAX_SAMPLED_UNITS
            && entries
                .iter()
                .all(|&entry| entry < END && arm_of(entry) < arms && sample.keep(entry));
        is_valid.then_some(sample)
    }

    pub(crate) const fn is_empty(&self) -> bool {
        self.lists.is_empty()
    }

    pub(crate) const fn sizes(&self) -> &[u64] {
        &self.sizes
    }

    /// Returns the entries in ascending order.
    pub(crate) fn entries(&self) -> impl Iterator<Item = u64> {
        self.lists.iter().flatten().copied()
    }

    /// Returns the number of all units. That of a full sample is estimated from its largest hash.
    pub(crate) fn estimated_units(&self) -> f64 {
        self.len() as f64
            / self
                .bound()
                .map_or(1.0, |largest| largest as f64 / END as f64)
    }

    #[inline]
    pub(crate) fn insert(&mut self, arm: usize, unit_hash: u64) {
        self.keep((unit_hash >> (u64::BITS - SAMPLE_BITS)) * MAX_ARMS as u64 + arm as u64);
    }

    pub(crate) fn merge(&mut self, other: &Self) {
        let _all_kept = other.entries().all(|entry| self.keep(entry));
    }

    fn len(&self) -> usize {
        self.sizes.iter().sum::<u64>() as usize
    }

    /// Returns the largest entry of a full sample.
    fn bound(&self) -> Option<u64> {
        (self.len() == MAX_SAMPLED_UNITS).then(|| self.lists.last()?.last().copied())?
    }

    /// Adds an entry. Returns false if its hash is too large for that.
    fn keep(&mut self, entry: u64) -> bool {
        let bound = self.bound();
        if bound.is_some_and(|largest| largest < entry) {
            return false;
        }
        let index = (entry / LIST_RANGE) as usize;
        if self.lists.len() <= index {
            self.lists
                .resize_with(index + 1, || Vec::with_capacity(LIST_CAPACITY));
        }
        let list = &mut self.lists[index];
        if let Err(position) = list.binary_search(&entry) {
            list.insert(position, entry);
            self.sizes[arm_of(entry)] += 1;
            if bound.is_some() {
                self.remove_largest();
            }
        }
        true
    }

    fn remove_largest(&mut self) {
        if let Some(largest) = self.lists.last_mut().and_then(Vec::pop) {
            self.sizes[arm_of(largest)] -= 1;
        }
        while self.lists.pop_if(|list| list.is_empty()).is_some() {}
    }
}

const fn arm_of(entry: u64) -> usize {
    (entry % MAX_ARMS as u64) as usize
}

#[cfg(test)]
mod tests {
    use alloc::collections::BTreeSet;

    use super::*;

    #[test]
    fn merged_samples_have_the_smallest_entries_of_both() {
        for (seed, count, end) in [
            (1, 500, 100),
            (2, 500, END),
            (3, 200_000, END),
            (4, 100_000, END / 100),
        ] {
            let mut random = fastrand::Rng::with_seed(seed);
            let entries = Vec::from_iter((0..count).map(|_| random.u64(..end)));
            let mut halves = [Sample::default(), Sample::default()];
            for &entry in &entries {
                halves[random.usize(..2)].keep(entry);
            }
            let [mut sample, other] = halves;
            sample.merge(&other);
            let expected = Vec::from_iter(
                BTreeSet::from_iter(entries)
                    .into_iter()
                    .take(MAX_SAMPLED_UNITS),
            );
            assert!(sample.entries().eq(expected.iter().copied()), "seed {seed}");
            assert!(
                Sample::from_entries(&expected, MAX_ARMS) == Some(sample),
                "seed {seed}"
            );
        }
    }
}
