//! The counters that a server stores of partitions which it does not own.

use alloc::{collections::BTreeSet, vec, vec::Vec};
use core::time::Duration;

use weir_model::partition::{PARTITIONS, Partition};

use crate::{counter::Counter, key::Key, table::Table, time::Time};

/// The time for which a former backup keeps its copy, while the next one is on its way.
const RETENTION: Duration = Duration::from_secs(10);

/// The owner's last word on this server's copy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum CopyState {
    Unknown,
    /// The copy lacks only the changes of the last tick.
    Current,
    UnneededSince(Duration),
}

/// The copies have a bound of their own, so they take no room from this server's keys.
#[derive(Debug)]
pub(crate) struct Copies {
    pub(crate) table: Table,
    standings: Vec<CopyState>,
    /// The partitions with counts that their owners may lack. Such a count is neither lowered nor dropped.
    pub(super) unsent: BTreeSet<Partition>,
}

impl Copies {
    pub(super) fn new(max_keys: usize) -> Self {
        Self {
            table: Table::new(max_keys),
            standings: vec![CopyState::Unknown; PARTITIONS],
            unsent: BTreeSet::new(),
        }
    }

    pub(super) fn is_current(&self, partition: Partition) -> bool {
        self.standings[partition.index()] == CopyState::Current
    }

    pub(super) fn set_current(&mut self, partition: Partition, is_current: bool) {
        self.standings[partition.index()] = match is_current {
            true => CopyState::Current,
            false => CopyState::Unknown,
        };
    }

    /// Notes that the owner has another backup. Returns true if the copy can be dropped.
    pub(super) fn dismiss(&mut self, partition: Partition, now: Duration) -> bool {
        let standing = &mut self.standings[partition.index()];
        match *standing {
            CopyState::UnneededSince(since) if !self.unsent.contains(&partition) => {
                now >= since + RETENTION
            }
            _ => {
                *standing = CopyState::UnneededSince(now);
                false
            }
        }
    }

    /// Notes that the owner of a partition may lack this server's counts.
    pub(super) fn mark_unsent(&mut self, partition: Partition) {
        if self.table.has_counters(partition) {
            self.unsent.insert(partition);
        }
    }

    /// Stores a counter. Only its owner can lower it. Returns false if there is no room.
    pub(super) fn store(
        &mut self,
        key: Key,
        counter: Counter,
        is_from_owner: bool,
        now: Time,
    ) -> bool {
        let partition = key.partition();
        if !self.is_current(partition) {
            // A whole copy comes before its assignment, so the retention begins anew.
            self.set_current(partition, false);
        }
        if is_from_owner && !self.unsent.contains(&partition) {
            return self.table.put(key, counter, now);
        }
        self.unsent.insert(partition);
        self.table.raise(key, counter, now)
    }
}
