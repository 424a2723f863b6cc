//! Prefetching of table entries in batches.
//!
//! The tables of a large fleet are many times larger than a processor's caches. A random access
//! costs about as much as two hundred instructions unless the processor issues the load early. It
//! can have about ten loads in flight, but it looks only a few hundred instructions ahead, which is
//! less than the work for one entry here. Reading a word of each entry of a batch first lets the
//! loads overlap.

use core::hint::black_box;

/// The number of entries in a batch: enough to overlap the loads, and few enough to stay in the
/// cache.
pub const BATCH_SIZE: usize = 32;

/// Reads these words, which brings their cache lines into the cache.
pub fn fetch(words: impl Iterator<Item = u64>) {
    black_box(words.fold(0, |all, word| all ^ word));
}
