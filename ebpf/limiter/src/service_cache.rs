//! Cache of services by destination.
//!
//! A lookup in the trie of destinations costs a call and a walk through memory for each packet,
//! and each lookup in an array waits for the one before. Most traffic of a host goes to few
//! addresses, so each CPU keeps copies of some services. Each copy contains the generation of its
//! policy and is ignored in any other, so nothing has to be invalidated.

use core::hint::cold_path;

use weir_abi::{PolicyRecord, Service, maps::SLOTS_PER_SERVICE};

use crate::packet::{Address, Family};

/// Number of entries, a power of two.
const ENTRIES: usize = 16;
/// 2^32 by the golden ratio: multiplication brings every bit of a word to the highest ones
/// (Knuth, The Art of Computer Programming 3, 6.4).
pub(crate) const GOLDEN: u32 = 0x9e37_79b9;

/// The maps of one policy that the cache copies from.
pub(crate) trait Services {
    /// Returns [`PolicyRecord::services`].
    fn lookups(&self) -> Option<[u32; 2]>;
    /// Returns the number of a destination's service, by the longest matching prefix.
    fn search(&self, destination: &Address) -> Option<u32>;
    /// Returns a service by its number.
    fn service(&self, number: u32) -> Option<&Service>;
}

/// The cache. Destinations with the same hash share an entry.
#[derive(Clone, Copy, Debug)]
#[repr(C)]
pub(crate) struct ServiceCache {
    /// 1 + the generation of `lookups`; 0 before the first packet.
    generation: u64,
    /// A copy of [`PolicyRecord::services`].
    lookups: [u32; 2],
    /// For each family, the bits of an address that select its service: all or none. A branch in their place
    /// would make the verifier follow the limits of a service three times.
    masks: [u32; 2],
    entries: [CachedService; ENTRIES],
}

/// The service of a destination.
#[derive(Clone, Copy, Debug)]
#[repr(C)]
pub(crate) struct CachedService {
    /// The generation of the policy.
    generation: u64,
    /// The family of the address; 0 for an unused entry.
    family: u32,
    /// The address; zero if all destinations of the family have one service.
    words: [u32; 4],
    /// The number of the service.
    pub(crate) number: u32,
    /// The service; one without limits if there is none.
    pub(crate) service: Service,
}

const NO_LIMITS: Service = Service {
    count: 0,
    needs: 0,
    slots: [0; SLOTS_PER_SERVICE],
};

impl ServiceCache {
    pub(crate) const NONE: Self = Self {
        generation: 0,
        lookups: [0; 2],
        masks: [0; 2],
        entries: [CachedService {
            generation: 0,
            family: 0,
            words: [0; 4],
            number: 0,
            service: NO_LIMITS,
        }; ENTRIES],
    };

    /// Reads the settings of the policy with this generation, unless it has them.
    #[inline(always)]
    pub(crate) fn adopt(&mut self, generation: u64, services: &impl Services) {
        if self.generation != generation.wrapping_add(1) {
            cold_path();
            self.generation = generation.wrapping_add(1);
            self.lookups = services.lookups().unwrap_or_default();
            self.masks = (self.lookups).map(|lookup| {
                if lookup == PolicyRecord::SEARCH {
                    u32::MAX
                } else {
                    0
                }
            });
        }
    }

    /// Returns a destination's service, after copying it if necessary. The cache must have adopted the generation.
    #[inline(always)]
    pub(crate) fn find(
        &mut self,
        generation: u64,
        destination: &Address,
        services: &impl Services,
    ) -> &CachedService {
        let of_family = |[v4, v6]: [u32; 2]| match destination.family {
            Family::V4 => v4,
            Family::V6 => v6,
        };
        let mask = self.mask(destination.family);
        let words @ [a, b, c, d] = destination.words.map(|word| word & mask);
        let family = destination.family as u32;
        let stirred = (family ^ a ^ b ^ c ^ d).wrapping_mul(GOLDEN);
        let position = (stirred >> 28) as usize % ENTRIES;
        let entry = &mut self.entries[position];
        // Word by word, as the parser has just written them: a wider read would wait for the writes.
        let [e, f, g, h] = entry.words;
        let is_known = entry.generation == generation
            && entry.family == family
            && (a ^ e) | (b ^ f) | (c ^ g) | (d ^ h) == 0;
        if !is_known {
            cold_path();
            (entry.generation, entry.family, entry.words) = (generation, family, words);
            entry.service.count = 0;
            entry.service.needs = 0;
            let number = match of_family(self.lookups) {
                PolicyRecord::SEARCH => services.search(destination),
                shared => shared.checked_sub(1),
            };
            if let Some(number) = number
                && let Some(service) = services.service(number)
            {
                (entry.number, entry.service) = (number, *service);
            }
        }
        entry
    }

    /// Returns the bits of each word of a destination that select its service, in the adopted policy.
    #[inline(always)]
    pub(crate) const fn mask(&self, family: Family) -> u32 {
        match family {
            Family::V4 => self.masks[0],
            Family::V6 => self.masks[1],
        }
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

    /// A policy with another service for each destination and generation, and none for some. Every third
    /// generation has one service for all of IPv6.
    #[derive(Default)]
    struct Policy {
        generation: u64,
        services: Vec<Service>,
        searches: Cell<usize>,
    }

    impl Policy {
        fn new(generation: u64) -> Self {
            let service = |number: u32| Service {
                count: 1 + number,
                needs: number % 2,
                slots: [number + generation as u32; SLOTS_PER_SERVICE],
            };
            Self {
                generation,
                services: (0..4).map(service).collect(),
                ..Self::default()
            }
        }

        fn number(&self, destination: &Address) -> Option<u32> {
            if destination.family == Family::V6 && self.generation.is_multiple_of(3) {
                return Some(2);
            }
            let [a, b, ..] = destination.words;
            let sum = a / 3 + b + destination.family as u32 + self.generation as u32;
            Some(sum % 5).filter(|number| *number < 4)
        }
    }

    impl Services for Policy {
        fn lookups(&self) -> Option<[u32; 2]> {
            let is_shared = self.generation.is_multiple_of(3);
            let of_v6 = if is_shared { 3 } else { PolicyRecord::SEARCH };
            Some([PolicyRecord::SEARCH, of_v6])
        }

        fn search(&self, destination: &Address) -> Option<u32> {
            self.searches.set(self.searches.get() + 1);
            self.number(destination)
        }

        fn service(&self, number: u32) -> Option<&Service> {
            self.services.get(number as usize)
        }
    }

    proptest! {
        #[test]
        fn cached_services_equal_those_of_a_search(
            steps in prop::collection::vec((0_u64..3, 0_u8..60), 1..300),
        ) {
            let mut cache = ServiceCache::NONE;
            let mut generation = 0;
            for (newer, number) in steps {
                generation += newer / 2;
                let (policy, destination) = (Policy::new(generation), address(number));
                cache.adopt(generation, &policy);
                let found = cache.find(generation, &destination, &policy);
                match policy.number(&destination) {
                    Some(number) => {
                        prop_assert_eq!(found.number, number);
                        prop_assert_eq!(Some(&found.service), policy.service(number));
                    }
                    None => prop_assert_eq!((found.service.count, found.service.needs), (0, 0)),
                }
            }
        }
    }

    #[test]
    fn successful_and_failed_searches_are_cached() {
        let (mut cache, destination) = (ServiceCache::NONE, Address::v4(0));
        let policies = [0, 1].map(Policy::new);
        let limits = [0, 0, 1, 1, 0].map(|generation| {
            cache.adopt(generation as u64, &policies[generation]);
            let found = cache.find(generation as u64, &destination, &policies[generation]);
            found.service.count
        });
        assert_eq!(limits, [0, 0, 1, 1, 0]);
        assert_eq!(policies.map(|policy| policy.searches.get()), [2, 1]);
    }

    #[test]
    fn neighbouring_addresses_have_separate_entries() {
        let (mut cache, policy) = (ServiceCache::NONE, Policy::new(0));
        cache.adopt(0, &policy);
        for _ in 0..10 {
            for host in 1..=4_u8 {
                let destination = Address::v4(u32::from_ne_bytes([192, 0, 2, host]));
                cache.find(0, &destination, &policy);
            }
        }
        assert_eq!(policy.searches.get(), 4);
    }
}
