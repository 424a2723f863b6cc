//! Writes the kernel's [`Index`]. Packets read it meanwhile, so no step removes a mark that is still needed.

use std::{
    collections::{BTreeMap, BTreeSet},
    mem::offset_of,
    net::IpAddr,
    ops::Range,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
};

use weir_abi::{Index, Marks, Switches, bytes_of, from_bytes, maps::PORTS};
use weir_model::prefix::Prefix;

use crate::raw::MappedWords;

const WORD_BYTES: usize = size_of::<u64>();

/// The memory of the index.
#[derive(Clone)]
pub(crate) struct IndexMap(Arc<MappedWords>);

impl IndexMap {
    pub(crate) fn new(words: MappedWords) -> Self {
        Self(Arc::new(words))
    }

    /// Changes some of the switches, and keeps the others.
    pub(crate) fn switch(&self, change: impl FnOnce(&mut Switches)) {
        let word = &self.words_from(offset_of!(Index, switches))[0];
        let mut switches = from_bytes(&word.load(Relaxed).to_ne_bytes()).unwrap_or_default();
        change(&mut switches);
        word.store(from_bytes(bytes_of(&switches)).unwrap_or_default(), Relaxed);
    }

    /// Writes the representative of each port. Packets may read any mix of the former and the new ones.
    pub(crate) fn write_ports(&self, representatives: &[u16]) {
        let ports =
            (0..=u16::MAX).map(|position| representatives[usize::from(u16::from_be(position))]);
        let bytes: Vec<u8> = ports.flat_map(u16::to_ne_bytes).collect();
        for (word, bytes) in self
            .words_from(offset_of!(Index, ports))
            .iter()
            .zip(bytes.as_chunks().0)
        {
            word.store(u64::from_ne_bytes(*bytes), Relaxed);
        }
    }

    /// Returns the ports that represent only themselves, as all ports of an allow-list do.
    pub(crate) fn lone_ports(&self) -> BTreeSet<u16> {
        let words = self.words_from(offset_of!(Index, ports)).iter();
        let bytes = words.flat_map(|word| word.load(Relaxed).to_ne_bytes());
        let bytes = Vec::from_iter(bytes.take(size_of::<[u16; PORTS]>()));
        let mut represented = vec![0_u32; PORTS];
        for representative in bytes.as_chunks().0 {
            represented[usize::from(u16::from_ne_bytes(*representative))] += 1;
        }
        let is_lone = |port: &u16| represented[usize::from(*port)] == 1;
        (0..=u16::MAX).filter(is_lone).collect()
    }

    /// Writes the source prefixes of a policy on its side, which no packet uses yet.
    pub(crate) fn write_sources(&self, side: u32, sources: &[(Prefix, [u32; 2])]) {
        let mut unlisted_sets = [0; 2];
        for (prefix, [low, high]) in sources.iter().filter(|(prefix, _)| prefix.length() == 0) {
            unlisted_sets[usize::from(prefix.address().is_ipv6())] =
                u64::from(*low) | u64::from(*high) << u32::BITS;
        }
        let words = self.words_from(
            offset_of!(Index, unlisted_sets) + side as usize * size_of_val(&unlisted_sets),
        );
        for (word, sets) in words.iter().zip(unlisted_sets) {
            word.store(sets, Relaxed);
        }
        let listed = sources.iter().map(|(prefix, _)| *prefix);
        self.replace(
            Marks::listed(side),
            listed.filter(|prefix| prefix.length() > 0),
        );
    }

    /// Returns true if no daemon has written the ports yet.
    pub(crate) fn is_new(&self) -> bool {
        // The highest port always represents itself.
        let last = offset_of!(Index, unlisted_sets) - WORD_BYTES;
        self.words_from(last)[0].load(Relaxed) == 0
    }

    /// Gives a mark to exactly the cells of these prefixes. Another thread may change other marks meanwhile.
    pub(crate) fn replace(&self, mark: Marks, prefixes: impl Iterator<Item = Prefix>) {
        let mut marks = vec![0; Index::CELLS];
        for prefix in prefixes {
            marks[cells_of(prefix)].fill(mark.0);
        }
        let mask = u64::from_ne_bytes([mark.0; WORD_BYTES]);
        let words = self.words_from(offset_of!(Index, marks));
        for (word, marks) in words.iter().zip(marks.as_chunks().0) {
            let changed = (word.load(Relaxed) ^ u64::from_ne_bytes(*marks)) & mask;
            // A write would take the line from the caches of other CPUs.
            if changed != 0 {
                word.fetch_xor(changed, Relaxed);
            }
        }
    }

    fn set(&self, mark: Marks, cell: usize, is_marked: bool) {
        let word = &self.words_from(offset_of!(Index, marks))[cell / WORD_BYTES];
        let mut bytes = [0; WORD_BYTES];
        bytes[cell % WORD_BYTES] = mark.0;
        let mask = u64::from_ne_bytes(bytes);
        match is_marked {
            true => word.fetch_or(mask, Relaxed),
            false => word.fetch_and(!mask, Relaxed),
        };
    }

    fn words_from(&self, offset: usize) -> &[AtomicU64] {
        &self.0[offset / WORD_BYTES..]
    }
}

/// A mark of narrow prefixes that come and go one at a time.
pub(crate) struct CountedMark {
    index: IndexMap,
    mark: Marks,
    /// The number of prefixes in each cell that has the mark.
    counts: BTreeMap<u32, u32>,
}

impl CountedMark {
    /// Returns a mark without prefixes. The index stays as it is until [`Self::replace`].
    pub(crate) const fn new(index: IndexMap, mark: Marks) -> Self {
        let counts = BTreeMap::new();
        Self {
            index,
            mark,
            counts,
        }
    }

    /// Replaces all prefixes.
    pub(crate) fn replace(&mut self, prefixes: impl Iterator<Item = Prefix> + Clone) {
        self.index.replace(self.mark, prefixes.clone());
        self.counts.clear();
        for cell in prefixes.flat_map(cells_of) {
            *self.counts.entry(cell as u32).or_default() += 1;
        }
    }

    /// Adds a prefix that it does not have.
    pub(crate) fn add(&mut self, prefix: Prefix) {
        for cell in cells_of(prefix) {
            *self.counts.entry(cell as u32).or_default() += 1;
            self.index.set(self.mark, cell, true);
        }
    }

    /// Removes a prefix that it has.
    pub(crate) fn remove(&mut self, prefix: Prefix) {
        for cell in cells_of(prefix) {
            match self.counts.get_mut(&(cell as u32)) {
                Some(count) if *count > 1 => *count -= 1,
                _ => {
                    self.counts.remove(&(cell as u32));
                    self.index.set(self.mark, cell, false);
                }
            }
        }
    }
}

fn cells_of(prefix: Prefix) -> Range<usize> {
    let first_word = match prefix.address() {
        IpAddr::V4(address) => address.to_bits(),
        IpAddr::V6(address) => (address.to_bits() >> (u128::BITS - u32::BITS)) as u32,
    };
    let is_v6 = prefix.address().is_ipv6();
    Index::cells_of(is_v6, first_word.to_be(), prefix.length())
}
