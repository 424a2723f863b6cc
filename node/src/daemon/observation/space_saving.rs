//! The Space-Saving algorithm, which finds the heaviest sources with bounded memory.
//!
//! Metwally, Agrawal and El Abbadi, "Efficient Computation of Frequent and Top-k Elements in Data Streams",
//! 2005. The number of counters is fixed. A source without a counter takes over the smallest one, including its
//! value, which is then the source's error. So counts are never too small, their sum is the sum of all
//! observations, and every source that sent more than the average of the counters has one.

use std::collections::HashMap;

use weir_model::prefix::Prefix;

/// The counters, with an index by source.
#[derive(Clone, Debug)]
pub(super) struct SpaceSaving {
    most: usize,
    /// The counters never move, so that reordering the heap hashes no source.
    counters: Vec<Counter>,
    indexes: HashMap<Prefix, usize>,
    /// A binary heap of indexes: no counter has a larger `offered` than its children at `2i + 1` and `2i + 2`.
    heap: Vec<usize>,
    /// The place of each counter in the heap.
    places: Vec<usize>,
}

/// The counter of one source. It sent at most `offered` and at least `offered - error` tokens; at least
/// `dropped` and at most `dropped + error` of them were dropped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Counter {
    pub(super) source: Prefix,
    pub(super) offered: u64,
    pub(super) dropped: u64,
    pub(super) error: u64,
    /// Number of observations since the source has this counter.
    pub(super) samples: u64,
}

impl SpaceSaving {
    /// Creates up to `most` counters, which must be at least one.
    pub(super) fn new(most: usize) -> Self {
        assert!(most > 0, "there must be a counter");
        Self {
            most,
            counters: Vec::new(),
            indexes: HashMap::new(),
            heap: Vec::new(),
            places: Vec::new(),
        }
    }

    /// Adds tokens that a source offered, and those of them that were dropped. O(log n).
    pub(super) fn observe(&mut self, source: Prefix, offered: u64, dropped: u64) {
        if let Some(index) = self.indexes.get(&source).copied() {
            let counter = &mut self.counters[index];
            counter.offered += offered;
            counter.dropped += dropped;
            counter.samples += 1;
            self.sift_down(self.places[index]);
        } else if self.counters.len() < self.most {
            let index = self.counters.len();
            self.counters.push(Counter {
                source,
                offered,
                dropped,
                error: 0,
                samples: 1,
            });
            self.indexes.insert(source, index);
            self.heap.push(index);
            self.places.push(index);
            self.sift_up(index);
        } else {
            let smallest = &mut self.counters[self.heap[0]];
            self.indexes.remove(&smallest.source);
            self.indexes.insert(source, self.heap[0]);
            *smallest = Counter {
                source,
                offered: smallest.offered + offered,
                dropped,
                error: smallest.offered,
                samples: 1,
            };
            self.sift_down(0);
        }
    }

    /// Returns the counter of a source; for one without a counter, the upper bound of its traffic.
    pub(super) fn of(&self, source: Prefix) -> Counter {
        match self.indexes.get(&source) {
            Some(index) => self.counters[*index],
            None => Counter {
                source,
                offered: self.upper_bound_of_others(),
                dropped: 0,
                error: self.upper_bound_of_others(),
                samples: 0,
            },
        }
    }

    /// Returns all counters, in no order.
    pub(super) fn counters(&self) -> impl Iterator<Item = &Counter> {
        self.counters.iter()
    }

    /// Returns the upper bound of the traffic of a source without a counter.
    fn upper_bound_of_others(&self) -> u64 {
        match self.counters.len() == self.most {
            true => self.offered_at(0),
            false => 0,
        }
    }

    fn offered_at(&self, place: usize) -> u64 {
        self.counters[self.heap[place]].offered
    }

    /// Moves a counter that has grown below smaller ones.
    fn sift_down(&mut self, mut place: usize) {
        let offered = self.offered_at(place);
        while 2 * place + 1 < self.heap.len() {
            let (left, right) = (2 * place + 1, 2 * place + 2);
            let is_right =
                right < self.heap.len() && self.offered_at(right) < self.offered_at(left);
            let child = if is_right { right } else { left };
            if self.offered_at(child) >= offered {
                break;
            }
            self.swap(place, child);
            place = child;
        }
    }

    /// Moves a new counter above larger ones.
    fn sift_up(&mut self, mut place: usize) {
        while place > 0 {
            let parent = (place - 1) / 2;
            if self.offered_at(parent) <= self.offered_at(place) {
                break;
            }
            self.swap(place, parent);
            place = parent;
        }
    }

    fn swap(&mut self, one: usize, other: usize) {
        self.heap.swap(one, other);
        self.places[self.heap[one]] = one;
        self.places[self.heap[other]] = other;
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;

    use super::*;

    fn source(number: u32) -> Prefix {
        Prefix::containing(std::net::Ipv4Addr::from(number).into(), 32).unwrap()
    }

    impl SpaceSaving {
        fn check_invariants(&self, total: u64) {
            assert!(self.counters.len() <= self.most);
            assert_eq!(self.indexes.len(), self.counters.len());
            for (index, counter) in self.counters.iter().enumerate() {
                assert_eq!(self.indexes[&counter.source], index);
                let place = self.places[index];
                assert_eq!(self.heap[place], index);
                let parent = place.saturating_sub(1) / 2;
                assert!(self.offered_at(parent) <= counter.offered, "at {place}");
                assert!(counter.error <= counter.offered && counter.dropped <= counter.offered);
            }
            assert_eq!(
                self.counters.iter().map(|one| one.offered).sum::<u64>(),
                total
            );
        }
    }

    #[test]
    fn a_new_source_takes_over_the_smallest_counter() {
        let mut sources = SpaceSaving::new(2);
        sources.observe(source(1), 10, 4);
        sources.observe(source(2), 3, 0);
        assert_eq!(
            sources.of(source(3)).offered,
            3,
            "no more than the smallest"
        );
        sources.observe(source(3), 2, 2);
        let newcomer = sources.of(source(3));
        assert_eq!(
            (newcomer.offered, newcomer.dropped, newcomer.error),
            (5, 2, 3)
        );
        assert_eq!(sources.of(source(1)).error, 0);
        let gone = sources.of(source(2));
        assert_eq!((gone.offered, gone.dropped, gone.error), (5, 0, 5));
    }

    #[test]
    fn counts_are_exact_while_there_is_room() {
        let mut sources = SpaceSaving::new(3);
        sources.observe(source(1), 10, 4);
        sources.observe(source(1), 1, 1);
        let counted = sources.of(source(1));
        assert_eq!(
            (counted.offered, counted.dropped, counted.error),
            (11, 5, 0)
        );
        assert_eq!(sources.of(source(2)).offered, 0);
    }

    proptest! {
        /// Compares with exact counts: a few heavy sources among many others.
        #[test]
        fn bounds_hold_and_heavy_sources_are_found(
            packets in prop::collection::vec((0..60_u32, 1..20_u64, any::<bool>()), 0..600),
        ) {
            let mut sources = SpaceSaving::new(16);
            let mut exact: BTreeMap<u32, (u64, u64)> = BTreeMap::new();
            let mut total = 0;
            for (number, weight, is_dropped) in packets {
                let number = number * number / 60;
                let dropped = if is_dropped { weight } else { 0 };
                sources.observe(source(number), weight, dropped);
                let truth = exact.entry(number).or_default();
                *truth = (truth.0 + weight, truth.1 + dropped);
                total += weight;
            }
            sources.check_invariants(total);
            for (number, (offered, dropped)) in exact {
                let known = sources.of(source(number));
                prop_assert!(known.offered >= offered && known.offered - known.error <= offered);
                prop_assert!(known.dropped <= dropped && known.dropped + known.error >= dropped);
                prop_assert!(offered <= total / 16 || sources.indexes.contains_key(&source(number)));
            }
        }
    }
}
