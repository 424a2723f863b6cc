//! The bans or overrides of a backup, or of a fleet.

use std::collections::BTreeMap;

use weir_proto::admin::v1::Znode;

use crate::zookeeper::table::{RECOVERED, Row, Shard, shard_index};

/// A table. An unreadable znode does not keep the rest of a fleet from being saved or restored.
pub(super) struct SavedTable<R> {
    /// The time of the directory's creation, which identifies the table.
    created_at_ms: Option<i64>,
    /// True if nodes have stored the table again, after ZooKeeper had lost it.
    is_recovered: bool,
    /// The readable shards by index, each with the time of its last change.
    shards: BTreeMap<u8, (Shard<R>, i64)>,
    /// The paths of the other znodes.
    pub(super) unreadable: Vec<String>,
}

impl<R> Default for SavedTable<R> {
    fn default() -> Self {
        Self {
            created_at_ms: None,
            is_recovered: false,
            shards: BTreeMap::new(),
            unreadable: Vec::new(),
        }
    }
}

impl<R: Row> SavedTable<R> {
    pub(super) fn set_directory(&mut self, znode: &Znode) {
        self.created_at_ms = Some(znode.created_at_ms);
        self.is_recovered = znode.data == RECOVERED;
    }

    /// Adds a child of the directory.
    pub(super) fn add(&mut self, znode: &Znode) {
        let index = shard_index::<R>(&znode.path);
        match index.map(|index| (index, Shard::decode(index, &znode.data))) {
            Some((index, Ok(shard))) => {
                drop(self.shards.insert(index, (shard, znode.changed_at_ms)))
            }
            _ => self.unreadable.push(znode.path.clone()),
        }
    }

    /// Returns true if nodes have carried this table over a loss of ZooKeeper since the backup.
    pub(super) fn is_carried_over_from(&self, backup: &Self) -> bool {
        self.is_recovered && self.created_at_ms > backup.created_at_ms
    }

    /// Returns the lasting rows of this backup that a fleet lacks: those that it has lost or never had, and those
    /// that were lifted since.
    pub(super) fn missing_in(&self, fleet: &Self, now_ms: u64) -> (Vec<R>, Vec<R>) {
        let has_same_history =
            fleet.created_at_ms == self.created_at_ms || fleet.is_carried_over_from(self);
        let (mut lost, mut lifted) = (Vec::new(), Vec::new());
        for (index, (shard, changed_at_ms)) in &self.shards {
            let present = fleet.shards.get(index);
            let is_missing = |row: &&R| {
                let of_key = present.map_or(&[][..], |(shard, _)| shard.rows_of(row.key()));
                let is_same = |one: &R| one.origin() == row.origin() && one.ends_at_ms() > now_ms;
                row.ends_at_ms() > now_ms && !row.is_copy() && !of_key.iter().any(is_same)
            };
            let missing = shard.rows().iter().filter(is_missing).cloned();
            match has_same_history && present.is_some_and(|(_, at_ms)| at_ms >= changed_at_ms) {
                true => lifted.extend(missing),
                false => lost.extend(missing),
            }
        }
        (lost, lifted)
    }
}
