//! Cache of services by destination.
//!
//! A lookup in the trie of destinations costs a call and a walk through memory for each packet,
//! while most traffic of a host goes to few addresses. So each CPU caches some results. Each entry
//! contains the generation of its policy and is ignored in any other, so nothing has to be
//! invalidated.

use crate::packet::Address;

/// Number of entries, a power of two.
const ENTRIES: usize = 16;
/// 2^32 by the golden ratio: multiplication brings every bit of a word to the highest ones
/// (Knuth, The Art of Computer Programming 3, 6.4).
const GOLDEN: u32 = 0x9e37_79b9;

/// The cache. Destinations with the same hash share an entry.
#[derive(Clone, Copy, Debug)]
#[repr(C)]
pub(crate) struct ServiceCache {
    entries: [CachedService; ENTRIES],
}

#[derive(Clone, Copy, Debug)]
#[repr(C)]
struct CachedService {
    /// The generation of the policy.
    generation: u64,
    /// The family of the address; 0 for an unused entry.
    family: u32,
    words: [u32; 4],
    /// The service's number plus one; 0 if there is none.
    found: u32,
}

impl ServiceCache {
    pub(crate) const NONE: Self = Self {
        entries: [CachedService {
            generation: 0,
            family: 0,
            words: [0; 4],
            found: 0,
        }; ENTRIES],
    };

    /// Returns the cached service of a destination, or searches for it.
    #[inline(always)]
    pub(crate) fn find(
        &mut self,
        generation: u64,
        destination: &Address,
        search: impl FnOnce() -> Option<u32>,
    ) -> Option<u32> {
        let [a, b, c, d] = destination.words;
        let stirred = (a ^ b ^ c ^ d).wrapping_mul(GOLDEN);
        let entry = &mut self.entries[(stirred >> 28) as usize % ENTRIES];
        // Word by word, as the parser has just written them: a wider read would wait for the writes.
        let [e, f, g, h] = entry.words;
        let is_known = entry.generation == generation
            && entry.family == destination.family as u32
            && (a ^ e) | (b ^ f) | (c ^ g) | (d ^ h) == 0;
        if !is_known {
            *entry = CachedService {
                generation,
                family: destination.family as u32,
                words: destination.words,
                found: search().map_or(0, |number| number.wrapping_add(1)),
            };
        }
        entry.found.checked_sub(1)
    }
}

const _: () = assert!(ENTRIES.is_power_of_two() && ENTRIES <= 16);

#[cfg(test)]
mod tests {
    extern crate std;

    use std::{cell::Cell, vec::Vec};

    use proptest::prelude::*;

    use super::*;

    fn address(number: u8) -> Address {
        let word = u32::from(number);
        match number % 3 {
            0 => Address::v4(word),
            // The same words in the other family, and words with the same hash.
            1 => Address::v6([word - 1, 0, 0, 0]),
            _ => Address::v6([0, word, 0, 0]),
        }
    }

    /// The expected result: none for some destinations, and a different one in each generation.
    fn truth(generation: u64, number: u8) -> Option<u32> {
        let found = u32::from(number) + generation as u32;
        found.is_multiple_of(5).then_some(found / 5)
    }

    proptest! {
        #[test]
        fn cached_results_equal_those_of_a_search(
            steps in prop::collection::vec((0_u64..3, 0_u8..60), 1..300),
        ) {
            let mut service_cache = ServiceCache::NONE;
            let mut generation = 0;
            for (newer, number) in steps {
                generation += newer / 2;
                let found = service_cache.find(generation, &address(number), || truth(generation, number));
                prop_assert_eq!(found, truth(generation, number));
            }
        }
    }

    #[test]
    fn successful_and_failed_searches_are_cached() {
        let made = Cell::new(0);
        let mut service_cache = ServiceCache::NONE;
        let mut find = |generation, found| {
            service_cache.find(generation, &Address::v4(0), || {
                made.set(made.get() + 1);
                found
            })
        };
        let found: Vec<_> = [(0, None), (0, None), (1, Some(0)), (1, None), (0, None)]
            .map(|(generation, found)| find(generation, found))
            .into();
        assert_eq!(found, [None, None, Some(0), Some(0), None]);
        assert_eq!(made.get(), 3);
    }

    #[test]
    fn neighbouring_addresses_have_separate_entries() {
        let made = Cell::new(0);
        let mut service_cache = ServiceCache::NONE;
        for _ in 0..10 {
            for host in 1..=4_u8 {
                let destination = Address::v4(u32::from_ne_bytes([192, 0, 2, host]));
                service_cache.find(0, &destination, || {
                    made.set(made.get() + 1);
                    None
                });
            }
        }
        assert_eq!(made.get(), 4);
    }
}
