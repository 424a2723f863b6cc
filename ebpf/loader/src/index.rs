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

use weir_abi::{Index, Marks, Switches, TUNNEL_PORTS, bytes_of, from_bytes, maps::PORTS};
use weir_model::prefix::Prefix;

use crate::{compile::Tables, ports::representatives, raw::MappedWords};

const WORD_BYTES: usize = size_of::<u64>();
const PORTS_PER_WORD: usize = WORD_BYTES / size_of::<u16>();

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

    /// Writes the tables of a policy on its side, which no packet uses yet.
    pub(crate) fn write_policy(&self, side: u32, tables: &Tables, management: &BTreeSet<u16>) {
        let ports = representatives(tables.rules.iter().map(|(.., rule)| rule), management);
        let positions = (0..=u16::MAX).map(|position| ports[usize::from(u16::from_be(position))]);
        let ports: Vec<u16> = positions.collect();
        for (word, ports) in self.ports(side).iter().zip(ports.as_chunks().0) {
            word.store(word_of(*ports), Relaxed);
        }

        let mut unlisted_sets = [0; 2];
        for (prefix, sets) in tables
            .sources
            .iter()
            .filter(|(prefix, _)| prefix.length() == 0)
        {
            unlisted_sets[usize::from(prefix.address().is_ipv6())] = *sets;
        }
        let words = self.words_from(
            offset_of!(Index, unlisted_sets) + side as usize * size_of_val(&unlisted_sets),
        );
        for (word, sets) in words.iter().zip(unlisted_sets) {
            word.store(sets, Relaxed);
        }
        let listed = tables.sources.iter().map(|(prefix, _)| *prefix);
        self.replace(
            Marks::listed(side),
            listed.filter(|prefix| prefix.length() > 0),
        );
    }

    /// Makes these ports and those of tunnels represent themselves in the policy on one side, which packets may be using.
    pub(crate) fn separate_ports(&self, side: u32, ports: &BTreeSet<u16>) {
        for &port in ports.iter().chain(&TUNNEL_PORTS) {
            let position = usize::from(port.to_be());
            let word = &self.ports(side)[position / PORTS_PER_WORD];
            let [mut mask, mut own] = [[0; PORTS_PER_WORD]; 2];
            let place = position % PORTS_PER_WORD;
            (mask[place], own[place]) = (u16::MAX, port);
            word.store(word.load(Relaxed) & !word_of(mask) | word_of(own), Relaxed);
        }
    }

    fn ports(&self, side: u32) -> &[AtomicU64] {
        self.words_from(offset_of!(Index, ports) + side as usize * size_of::<[u16; PORTS]>())
    }

    /// Gives a mark to exactly the cells of these prefixes.
    pub(crate) fn replace(&self, mark: Marks, prefixes: impl Iterator<Item = Prefix>) {
        let mut marks = vec![0; Index::CELLS];
        for prefix in prefixes {
            marks[cells_of(prefix)].fill(mark.0);
        }
        let mask = u64::from_ne_bytes([mark.0; WORD_BYTES]);
        let words = self.words_from(offset_of!(Index, marks));
        for (word, marks) in words.iter().zip(marks.as_chunks().0) {
            let before = word.load(Relaxed);
            let after = before & !mask | u64::from_ne_bytes(*marks);
            // A store would take the line from the caches of other CPUs.
            if after != before {
                word.store(after, Relaxed);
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
        prefixes.for_each(|prefix| self.add(prefix));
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

fn word_of(ports: [u16; PORTS_PER_WORD]) -> u64 {
    from_bytes(ports.map(u16::to_ne_bytes).as_flattened()).unwrap_or_default()
}

fn cells_of(prefix: Prefix) -> Range<usize> {
    let first_word = match prefix.address() {
        IpAddr::V4(address) => address.to_bits(),
        IpAddr::V6(address) => (address.to_bits() >> (u128::BITS - u32::BITS)) as u32,
    };
    let is_v6 = prefix.address().is_ipv6();
    Index::cells_of(is_v6, first_word.to_be(), prefix.length())
}
