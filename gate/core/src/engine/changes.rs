//! The elastic counters for a file, and the changes of a server without a fleet.

use alloc::vec::Vec;

use weir_model::partition::Partition;

use super::state::Engine;
use crate::{counter::Counter, key::Key, message::Record, table::Table, time::Time};

/// Maximum number of noted keys. Beyond it all keys count as changed.
const MAX_NOTED: usize = 1 << 20;

/// The keys whose counters have changed since they were last taken.
#[derive(Debug, Default)]
pub(super) enum Changes {
    /// The server has no such file.
    #[default]
    Untracked,
    Some(Vec<Key>),
    All,
}

impl Changes {
    pub(super) const fn is_tracked(&self) -> bool {
        !matches!(self, Self::Untracked)
    }

    pub(super) fn note(&mut self, key: Key) {
        match self {
            Self::Some(keys) if keys.len() >= MAX_NOTED => *self = Self::All,
            Self::Some(keys) if keys.last() != Some(&key) => keys.push(key),
            _ => {}
        }
    }
}

impl Engine {
    /// Returns the keys that have changed since the last call, some of them repeatedly. It returns `None` for the
    /// first call and after too many changes: the file then needs all counters.
    pub fn take_changed_keys(&mut self) -> Option<Vec<Key>> {
        match core::mem::replace(&mut self.changes, Changes::Some(Vec::new())) {
            Changes::Some(keys) => Some(keys),
            Changes::Untracked | Changes::All => None,
        }
    }

    /// Returns the keys of a partition that this server counts or copies.
    pub fn keys_of(&self, partition: Partition) -> impl Iterator<Item = Key> {
        self.table_of(partition)
            .counters(partition)
            .map(|(key, _)| key)
    }

    /// Returns the records of all elastic counters of a partition, for the file.
    #[must_use]
    pub fn records_of(&self, partition: Partition, now: Time) -> Vec<Record> {
        let counters = self.table_of(partition).counters(partition);
        counters
            .map(|(key, counter)| Record::elastic(key, Some(counter), now))
            .collect()
    }

    /// Returns the record of a key for the file.
    #[must_use]
    pub fn record_of(&self, key: Key, now: Time) -> Record {
        Record::elastic(key, self.table_of(key.partition()).get(key), now)
    }

    /// Raises counters to those in the file of an earlier process. Their owners receive them with the next ticks.
    pub fn restore(&mut self, counters: impl Iterator<Item = (Key, Counter)>, now: Time) {
        for (key, counter) in counters {
            self.accept_counter(None, key, counter, now);
        }
    }

    /// Returns the table with this server's elastic counters of a partition.
    pub(super) fn table_of(&self, partition: Partition) -> &Table {
        match self.ownership.members() {
            Some(members) if !members.owns(partition) => &members.copies.table,
            _ => &self.counts.elastic,
        }
    }
}
