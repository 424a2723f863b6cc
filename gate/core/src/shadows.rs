//! The keys of shadow limits, which give way to others in a full table.

use alloc::{collections::BTreeSet, vec, vec::Vec};

use weir_model::partition::{PARTITIONS, Partition};

use crate::{
    key::{GROUPS, Key},
    limit::Charge,
    table::Table,
};

/// The groups of keys that only shadow limits have charged. A group that an enforced limit shares never gives way.
#[derive(Debug)]
pub(crate) struct Shadows {
    groups: BTreeSet<usize>,
    is_enforced: Vec<bool>,
    /// The partition that gave way last.
    cursor: u8,
}

impl Shadows {
    pub(crate) fn new() -> Self {
        Self {
            groups: BTreeSet::new(),
            is_enforced: vec![false; GROUPS],
            cursor: 0,
        }
    }

    pub(crate) fn note(&mut self, charge: &Charge) {
        let group = charge.key.group();
        match (self.is_enforced[group], charge.is_shadow) {
            (true, _) => {}
            (false, true) => drop(self.groups.insert(group)),
            (false, false) => {
                self.is_enforced[group] = true;
                self.groups.remove(&group);
            }
        }
    }

    /// Removes the shadow keys of the next partition that has some, and returns them.
    pub(crate) fn evict(&mut self, table: &mut Table) -> Vec<Key> {
        let has_keys = self.groups.iter().any(|&group| table.has_keys_of(group));
        for _ in (0..PARTITIONS).take_while(|_| has_keys) {
            self.cursor = self.cursor.wrapping_add(1);
            let evicted = table.remove_groups(Partition(self.cursor), &self.groups);
            if !evicted.is_empty() {
                return evicted;
            }
        }
        Vec::new()
    }
}
