//! Finds the source lists that contain a source.
//!
//! A search in the trie misses the cache at many of its nodes. Only sources with a mark need one, and a CPU keeps the
//! result of its last search, which both paths may need for one packet.

use weir_abi::{Index, Marks, maps::side};

use crate::packet::{Address, Family};

/// The last search of a CPU.
#[derive(Clone, Copy, Debug, Default)]
#[repr(C)]
pub(crate) struct LastSearch {
    generation: u64,
    sets: u64,
    words: [u32; 4],
    /// 0 before the first search.
    family: u32,
}

impl LastSearch {
    /// Returns the lists that contain a source, one bit each. `search` searches the trie of a side. A separate
    /// function in the kernel, since the key of the trie takes much of the stack.
    #[inline(never)]
    pub(crate) fn sets_of(
        &mut self,
        generation: u64,
        index: &Index,
        source: &Address,
        search: impl FnOnce(u32, &Address) -> u64,
    ) -> u64 {
        let side = side(generation);
        if !source.marks(index).has(Marks::listed(side)) {
            return unlisted_sets(index, side, source);
        }
        let ([a, b, c, d], [e, f, g, h]) = (source.words, self.words);
        let differences =
            (a ^ e) | (b ^ f) | (c ^ g) | (d ^ h) | (source.family as u32 ^ self.family);
        if differences != 0 || generation != self.generation {
            self.generation = generation;
            self.sets = search(side, source);
            (self.words, self.family) = (source.words, source.family as u32);
        }
        self.sets
    }
}

/// Returns the lists that contain the sources without a mark, in the family of this one.
#[inline(always)]
pub(crate) fn unlisted_sets(index: &Index, side: u32, source: &Address) -> u64 {
    index.unlisted_sets[(side & 1) as usize][usize::from(source.family == Family::V6)]
}
