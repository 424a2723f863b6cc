//! All keys of a fleet, with the znodes from which they were read.

use std::{collections::BTreeMap, sync::Arc};

use futures::future::try_join_all;
use weir_model::requests::ApiKey;
use weir_system::in_background;
use zookeeper_client::{Client, Stat};

use super::directory::Directory;
use crate::zookeeper::{
    link::ZNODES_PER_ROUND_TRIP,
    path::API_KEYS,
    policy::{PolicyError, unread},
    store::{Store, ZnodeState},
    table::{Row, Shard, Snapshot, Unreadable, shard_path},
};

/// Number of znodes of the table that are read in one round trip.
const SHARDS_PER_ROUND_TRIP: usize = 16;

impl Row for ApiKey {
    const DIRECTORY: &'static str = API_KEYS;

    type Key = [u8; 32];

    fn shard_of(hash: &[u8; 32]) -> u8 {
        Self::shard_of(hash)
    }

    fn text_of(hash: &[u8; 32]) -> String {
        Self::id_of(hash)
    }

    fn key(&self) -> &[u8; 32] {
        &self.hash
    }

    fn origin(&self) -> &'static str {
        ""
    }

    /// An expired key stays listed until it is revoked.
    fn ends_at_ms(&self) -> u64 {
        u64::MAX
    }
}

/// All keys of a fleet at one time.
#[derive(Clone, Debug, Default)]
pub struct KeySet {
    /// The keys, wherever they are stored.
    pub keys: Snapshot<ApiKey>,
    pub(super) directory: Directory,
    /// The keys with a znode of their own, by id.
    singles: Arc<BTreeMap<String, ApiKey>>,
    /// The znodes of the table.
    pub(super) shards: BTreeMap<u8, (Stat, Arc<Shard<ApiKey>>)>,
}

impl KeySet {
    /// Returns the set that a host has saved.
    #[must_use]
    pub fn saved(keys: Vec<ApiKey>, revision: ZnodeState) -> Self {
        let singles = keys.iter().filter(|_| !revision.has_table);
        let singles = BTreeMap::from_iter(singles.map(|key| (key.id(), key.clone())));
        Self {
            keys: keys.into_iter().collect(),
            directory: Directory {
                revision,
                ids: singles.keys().cloned().collect(),
                ..Directory::default()
            },
            singles: Arc::new(singles),
            shards: BTreeMap::new(),
        }
    }

    /// Returns the state of the keys' directory.
    #[must_use]
    pub const fn revision(&self) -> ZnodeState {
        self.directory.revision
    }

    /// Returns all keys.
    pub fn all(&self) -> impl Iterator<Item = &ApiKey> {
        self.keys.rows(0)
    }

    /// Returns the keys of a shard.
    #[must_use]
    pub fn shard(&self, index: u8) -> &[ApiKey] {
        self.keys.shards()[usize::from(index)].rows()
    }

    /// Returns the key with an id.
    #[must_use]
    pub fn find(&self, id: &str) -> Option<&ApiKey> {
        let keys = self.shard(ApiKey::shard_of_id(id)?);
        keys.get(
            keys.binary_search_by(|key| key.id().as_str().cmp(id))
                .ok()?,
        )
    }

    /// Reads those znodes of a later state that differ. After a failure the set is only good for the next attempt,
    /// which goes on from there. Returns false if a listed key has no readable record.
    pub(super) async fn advance(
        &mut self,
        store: &Store,
        later: Directory,
    ) -> Result<bool, PolicyError> {
        self.forget_changed(later);
        let is_new = |id: &&String| !self.singles.contains_key(*id);
        let ids = Vec::from_iter(self.directory.ids.iter().filter(is_new).cloned());
        // Each round trip has a time limit of its own.
        for ids in ids.chunks(ZNODES_PER_ROUND_TRIP) {
            let keys: Vec<ApiKey> = store.named_records(API_KEYS, ids).await?;
            let keys = keys.into_iter().map(|key| (key.id(), key));
            Arc::make_mut(&mut self.singles)
                .extend(keys.filter(|(id, _)| self.directory.ids.contains(id)));
        }
        let listed = self.directory.shards.keys().copied();
        let unread = Vec::from_iter(listed.filter(|index| !self.shards.contains_key(index)));
        for indexes in unread.chunks(SHARDS_PER_ROUND_TRIP) {
            self.read_shards(store, indexes).await?;
        }
        let read = std::mem::take(self);
        *self = in_background(|| read.joined()).await;
        Ok(self.singles.len() == self.directory.ids.len())
    }

    /// Keeps the znodes that a later state still has. If it had more changes than its ids show, or a loss came between,
    /// any single key may have another record, and none is kept.
    fn forget_changed(&mut self, later: Directory) {
        let visible = later.ids.symmetric_difference(&self.directory.ids).count();
        if later.revision.child_changes_since(self.revision()) != Some(visible)
            || !later
                .head
                .history
                .continues(self.revision().changed_at_ms())
        {
            self.singles = Arc::default();
        } else if visible > 0 {
            Arc::make_mut(&mut self.singles).retain(|id, _| later.ids.contains(id));
        }
        // Numbers of transactions repeat when ZooKeeper comes back from an older copy, but not at the same time.
        let last_write = |stat: &Stat| (stat.mzxid, stat.mtime);
        self.shards.retain(|index, (stat, _)| {
            later.shards.get(index).map(last_write) == Some(last_write(stat))
        });
        self.directory = later;
    }

    async fn read_shards(&mut self, store: &Store, indexes: &[u8]) -> Result<(), PolicyError> {
        let read = |client: Client| {
            try_join_all(
                indexes
                    .iter()
                    .map(|&index| client.get_data(&shard_path::<ApiKey>(index))),
            )
        };
        let found = store.access().read(read).await.map_err(unread)?;
        let found = Vec::from_iter(indexes.iter().copied().zip(found));
        let decode = |(index, (data, stat)): (u8, (Vec<u8>, Stat))| {
            (index, stat, Shard::decode(index, &data))
        };
        for (index, stat, decoded) in
            in_background(move || Vec::from_iter(found.into_iter().map(decode))).await
        {
            let path = shard_path::<ApiKey>(index);
            let known = &self.keys.shards()[usize::from(index)];
            let shard = match decoded {
                Ok(shard) if shard == **known => known.clone(),
                Ok(shard) => Arc::new(shard),
                Err(newer @ Unreadable::Newer(_)) => {
                    return Err(PolicyError::Refused(format!("{path}: {newer}")));
                }
                Err(reason) => {
                    tracing::error!(path, %reason, "cannot read a znode; its last good keys stay in force");
                    known.clone()
                }
            };
            self.shards.insert(index, (stat, shard));
        }
        Ok(())
    }

    /// Returns the set with the keys of all its znodes.
    fn joined(mut self) -> Self {
        let singles = Snapshot::from_iter(self.singles.values().cloned());
        for (index, singles) in (0..=u8::MAX).zip(singles.shards()) {
            let shard = match self.shards.get(&index) {
                None => singles.clone(),
                Some((_, stored)) if singles.rows().is_empty() => stored.clone(),
                Some((_, stored)) => Arc::new(
                    stored
                        .rows()
                        .iter()
                        .chain(singles.rows())
                        .cloned()
                        .collect(),
                ),
            };
            self.keys.set_shard(index, shard);
        }
        self
    }
}
