//! The copies that an owner sends: all counters of a partition to a new backup, and then the changes of each tick.

use alloc::{collections::BTreeMap, vec, vec::Vec};

use weir_model::partition::{GateId, PARTITIONS, Partition};

use crate::{
    key::Key,
    links::Links,
    message::{Backup, MAX_COUNTERS_PER_MESSAGE, Message, Record},
    table::Table,
    time::Time,
};

/// Maximum number of changes that wait for the tick. At this bound they are sent at once, unless a partition is
/// detached.
const MAX_UNSENT: usize = 1_024;

/// Invariant: a partition's backup was sent every counter but those in `changed`, on its present link.
#[derive(Debug)]
pub(crate) struct Backups {
    servers: Vec<Option<GateId>>,
    changed: Vec<Key>,
}

impl Backups {
    pub(super) fn new() -> Self {
        Self {
            servers: vec![None; PARTITIONS],
            changed: Vec::new(),
        }
    }

    pub(crate) fn of(&self, partition: Partition) -> Option<GateId> {
        self.servers[partition.index()]
    }

    /// Names a backup that has all counters already, or none.
    pub(super) fn set(&mut self, partition: Partition, backup: Option<GateId>) {
        self.servers[partition.index()] = backup;
    }

    pub(super) fn unlink(&mut self, member: GateId) {
        for backup in &mut self.servers {
            backup.take_if(|backup| *backup == member);
        }
    }

    /// Notes a counter that has changed.
    pub(crate) fn note_change(&mut self, key: Key) {
        if self.of(key.partition()).is_some() && self.changed.last() != Some(&key) {
            self.changed.push(key);
        }
    }

    /// Sends the changes before the tick, if there are many.
    pub(crate) fn send_full_batch(&mut self, table: &Table, links: &mut Links, now: Time) {
        if self.changed.len() >= MAX_UNSENT {
            self.send_changes(table, links, now);
        }
    }

    /// Returns true if changes must no longer wait for detached partitions.
    pub(crate) const fn is_overdue(&self) -> bool {
        self.changed.len() >= MAX_COUNTERS_PER_MESSAGE
    }

    /// Sends each backup its changes.
    pub(super) fn send_changes(&mut self, table: &Table, links: &mut Links, now: Time) {
        self.changed.sort_unstable();
        self.changed.dedup();
        let mut by_backup: BTreeMap<GateId, Vec<Record>> = BTreeMap::new();
        for key in self.changed.drain(..) {
            if let Some(backup) = self.servers[key.partition().index()] {
                let record = Record::elastic(key, table.get(key), now);
                by_backup.entry(backup).or_default().push(record);
            }
        }
        for (backup, records) in by_backup {
            for batch in records.chunks(MAX_UNSENT) {
                links.send(backup, Message::Backup(Backup::Copy(batch.to_vec())));
            }
        }
    }

    /// Tells each server the partitions of which it is the backup.
    pub(super) fn announce(&self, links: &mut Links) {
        for member in links.linked().collect::<Vec<_>>() {
            let partitions = Partition::all().filter(|&one| self.of(one) == Some(member));
            links.send(
                member,
                Message::Backup(Backup::Assign(partitions.collect())),
            );
        }
    }
}
