//! Rows in 256 shards, each of which is replaced as a whole and read without a lock.

use std::sync::Arc;

use arc_swap::{ArcSwap, Guard};

pub(crate) struct Shards<T>(Box<[ArcSwap<Vec<T>>]>);

impl<T> Default for Shards<T> {
    fn default() -> Self {
        Self((0..=u8::MAX).map(|_| ArcSwap::default()).collect())
    }
}

impl<T> Shards<T> {
    pub(crate) fn load(&self, index: u8) -> Guard<Arc<Vec<T>>> {
        self.0[usize::from(index)].load()
    }

    /// Puts the rows of a shard in force, and returns them.
    pub(crate) fn replace(&self, index: u8, mut rows: Vec<T>) -> Arc<Vec<T>> {
        // The allocator may ignore `shrink_to_fit`.
        let mut exact = Vec::with_capacity(rows.len());
        exact.append(&mut rows);
        let rows = Arc::new(exact);
        self.0[usize::from(index)].store(rows.clone());
        rows
    }
}

/// Divides rows into all shards, the empty ones included.
pub fn by_shard<T>(
    rows: Vec<T>,
    shard_of: impl Fn(&T) -> u8,
) -> impl Iterator<Item = (u8, Vec<T>)> {
    let mut shards = Vec::from_iter((0..=u8::MAX).map(|index| (index, Vec::new())));
    for row in rows {
        shards[usize::from(shard_of(&row))].1.push(row);
    }
    shards.into_iter()
}
