//! The keys of shadow limits, which give way to others in a full table.

use alloc::{collections::BTreeSet, vec, vec::Vec};

use weir_model::partition::Partition;

use crate::{
    key::{GROUPS, Key},
    limit::Charge,
    table::Table,
    time::Time,
};

/// The groups of keys that only shadow limits have charged. A group that an enforced limit shares never gives way.
#[derive(Debug)]
pub(crate) struct Shadows {
    groups: BTreeSet<usize>,
    is_enforced: Vec<bool>,
    /// The partition that gave way last.
    cursor: u8,
    /// The removed keys of this tick, which copies and files still have.
    evicted: Vec<Key>,
}

impl Shadows {
    pub(crate) fn new() -> Self {
        Self {
            groups: BTreeSet::new(),
            is_enforced: vec![false; GROUPS],
            cursor: 0,
            evicted: Vec::new(),
        }
    }

    pub(crate) fn note(&mut self, charge: &Charge) {
        let group = charge.key.group();
        if !charge.is_shadow {
            self.note_enforced(charge.key);
        } else if !self.is_enforced[group] {
            self.groups.insert(group);
        }
    }

    pub(crate) fn note_enforced(&mut self, key: Key) {
        if !core::mem::replace(&mut self.is_enforced[key.group()], true) {
            self.groups.remove(&key.group());
        }
    }

    /// Removes shadow keys, a partition at a time, until a table has room for `wanted` more keys or has none of them.
    pub(crate) fn make_room(&mut self, table: &mut Table, wanted: usize) {
        while table.free() < wanted && self.groups.iter().any(|&group| table.has_keys_of(group)) {
            self.cursor = self.cursor.wrapping_add(1);
            self.evict(table, Partition(self.cursor));
        }
    }

    /// Moves a partition's counters to another table. Returns the number of those that found no room, although
    /// shadow keys gave way.
    pub(crate) fn transfer(
        &mut self,
        partition: Partition,
        from: &mut Table,
        to: &mut Table,
        now: Time,
    ) -> u64 {
        if to.free() < from.len_of(partition) {
            self.evict(from, partition);
            self.make_room(to, from.len_of(partition));
        }
        to.absorb(from, partition, now)
    }

    /// Returns the keys that were removed since the last call.
    pub(crate) fn take_evicted(&mut self) -> Vec<Key> {
        core::mem::take(&mut self.evicted)
    }

    fn evict(&mut self, table: &mut Table, partition: Partition) {
        self.evicted
            .extend(table.remove_groups(partition, &self.groups));
    }
}
