//! The ids that have been read from one source.

use std::{collections::BTreeMap, iter, ops::RangeInclusive};

/// The number of ids in a block, with a bit for each.
const BLOCK: u64 = u64::BITS as u64;

/// A set of numbers whose size grows with its gaps, and not with its members. Lines that are filtered or out of
/// order cost a few bits each.
///
/// Invariant: runs do not overlap, and only a run of full blocks has several.
#[derive(Default)]
pub(super) struct Ids {
    /// The runs of blocks by their first one: the last one, and the ids in each.
    runs: BTreeMap<u64, (u64, u64)>,
}

impl Ids {
    /// Adds an id. Returns false if the set has it already.
    pub(super) fn insert(&mut self, id: u64) -> bool {
        let (block, bit) = (id / BLOCK, 1 << (id % BLOCK));
        let run = self
            .runs
            .range_mut(..=block)
            .next_back()
            .map(|(_, run)| run);
        match run.filter(|(last, _)| *last >= block) {
            None => drop(self.runs.insert(block, (block, bit))),
            Some((_, bits)) if *bits & bit != 0 => return false,
            Some((_, bits)) => {
                *bits |= bit;
                if *bits == u64::MAX {
                    self.join_at(block + 1);
                    self.join_at(block);
                }
            }
        }
        true
    }

    pub(super) fn contains(&self, id: u64) -> bool {
        let run = self.runs.range(..=id / BLOCK).next_back();
        run.is_some_and(|(_, &(last, bits))| last >= id / BLOCK && bits & (1 << (id % BLOCK)) != 0)
    }

    /// Joins the run that begins at a block with the one before it, if both are full.
    fn join_at(&mut self, block: u64) {
        if let Some(&(last, u64::MAX)) = self.runs.get(&block)
            && let Some((_, before)) = self.runs.range_mut(..block).next_back()
            && *before == (block - 1, u64::MAX)
        {
            before.0 = last;
            self.runs.remove(&block);
        }
    }

    /// Returns the missing ids between the lowest and the highest one.
    pub(super) fn gaps(&self) -> impl Iterator<Item = RangeInclusive<u64>> {
        let spans = self.runs.iter().flat_map(|(&first, &(last, mut bits))| {
            iter::from_fn(move || {
                let start = bits.trailing_zeros();
                let end = start + bits.checked_shr(start)?.trailing_ones();
                bits &= u64::MAX.unbounded_shl(end);
                Some((
                    first * BLOCK + u64::from(start),
                    last * BLOCK + u64::from(end - 1),
                ))
            })
        });
        let between = spans
            .clone()
            .zip(spans.skip(1))
            .map(|((_, end), (start, _))| end + 1..=start - 1);
        between.filter(|gap| !gap.is_empty())
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn repeats_and_gaps_are_those_of_a_plain_set() {
        for seed in 0..200 {
            let mut random = fastrand::Rng::with_seed(seed);
            let base = [0, 1_000, u64::MAX - 300][seed as usize % 3];
            let mut ids = Ids::default();
            let mut plain = BTreeSet::new();
            for _ in 0..random.usize(1..2_500) {
                let id = base + random.u64(..=300);
                assert_eq!(ids.contains(id), plain.contains(&id), "seed {seed}");
                assert_eq!(ids.insert(id), plain.insert(id), "seed {seed}");
            }
            let all = *plain.first().unwrap()..=*plain.last().unwrap();
            assert!(
                ids.gaps()
                    .flatten()
                    .eq(all.filter(|id| !plain.contains(id))),
                "seed {seed}"
            );
        }
    }

    #[test]
    fn ids_in_their_order_take_constant_room() {
        let mut ids = Ids::default();
        // Rotated files are often named in the reverse order.
        for id in (50_000..100_000).chain(1..50_000) {
            ids.insert(id);
            assert!(ids.runs.len() <= 6, "{id}");
        }
    }
}
