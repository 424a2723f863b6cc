//! The bans of a backup, or of a fleet.

use std::collections::BTreeMap;

use weir_proto::admin::v1::Znode;

use crate::zookeeper::{
    Ban,
    table::{RECOVERED, Shard, shard_index},
};

/// The table of bans. An unreadable znode does not keep the rest of a fleet from being saved or restored.
#[derive(Default)]
pub(super) struct BanTable {
    /// The time of the directory's creation, which identifies the table.
    created_at_ms: Option<i64>,
    /// True if nodes have stored the table again, after ZooKeeper had lost it.
    is_recovered: bool,
    /// The readable shards by index, each with the time of its last change.
    shards: BTreeMap<u8, (Shard<Ban>, i64)>,
    /// The paths of the other znodes.
    pub(super) unreadable: Vec<String>,
}

impl BanTable {
    pub(super) fn set_directory(&mut self, znode: &Znode) {
        self.created_at_ms = Some(znode.created_at_ms);
        self.is_recovered = znode.data == RECOVERED;
    }

    /// Adds a child of the directory.
    pub(super) fn add(&mut self, znode: &Znode) {
        let index = shard_index::<Ban>(&znode.path);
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

    /// Returns the lasting bans of this backup that a fleet lacks: those that it has lost or never had, and those
    /// that were lifted since.
    pub(super) fn missing_in(&self, fleet: &Self, now_ms: u64) -> (Vec<Ban>, Vec<Ban>) {
        let has_same_history =
            fleet.created_at_ms == self.created_at_ms || fleet.is_carried_over_from(self);
        let (mut lost, mut lifted) = (Vec::new(), Vec::new());
        for (index, (shard, changed_at_ms)) in &self.shards {
            let present = fleet.shards.get(index);
            let is_missing = |ban: &&Ban| {
                let of_prefix = present.map_or(&[][..], |(shard, _)| shard.rows_of(&ban.prefix));
                let is_same = |one: &Ban| one.origin == ban.origin && one.ends_at_ms > now_ms;
                ban.ends_at_ms > now_ms && !of_prefix.iter().any(is_same)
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
