//! The transactions that change a set of keys.

use std::collections::BTreeMap;

use weir_model::requests::ApiKey;
use weir_proto::backup::groups;
use zookeeper_client::{CreateOptions, Error, MultiWriter};

use super::{directory::path_of, set::KeySet};
use crate::zookeeper::{
    policy::{PolicyError, RECORD_BYTES_MAX},
    table::{Row as _, Shard, shard_path},
};

/// The room that a deletion takes in a transaction, with a long root of the fleet.
const DELETION_BYTES: usize = 128;

/// The wanted state of some keys by id: the record, or `None` for no key.
pub(in crate::zookeeper) type Wanted = BTreeMap<String, Option<ApiKey>>;

/// The write of one shard. It fails if a znode has changed since it was read.
pub(super) struct Write {
    /// The keys that move into the shard, and whose own znodes are deleted.
    deleted: Vec<String>,
    pub(super) path: String,
    pub(super) data: Vec<u8>,
    /// The version that it replaces; `None` for a new znode.
    version: Option<i32>,
}

impl Write {
    pub(super) fn add_to(
        &self,
        writer: &mut MultiWriter<'_>,
        options: &CreateOptions<'_>,
    ) -> Result<(), Error> {
        for id in &self.deleted {
            writer.add_delete(&path_of(id), None)?;
        }
        match self.version {
            None => writer.add_create(&self.path, &self.data, options),
            version => writer.add_set_data(&self.path, &self.data, version),
        }
    }

    const fn bytes(&self) -> usize {
        self.deleted.len() * DELETION_BYTES + self.data.len()
    }
}

pub(super) fn additions(keys: &[ApiKey]) -> Wanted {
    keys.iter()
        .map(|key| (key.id(), Some(key.clone())))
        .collect()
}

impl KeySet {
    /// Checks that the znodes have room for keys that the set lacks.
    ///
    /// # Errors
    ///
    /// [`PolicyError::Refused`], with the znode.
    pub fn check_room(&self, keys: &[ApiKey]) -> Result<(), PolicyError> {
        self.transactions(additions(keys)).map(drop)
    }

    /// Returns the keys in which another set differs from this one.
    pub(super) fn differences_to(&self, other: &Self) -> Wanted {
        let lacks = |set: &Self, key: &ApiKey| set.keys.rows_of(&key.hash, 0).next() != Some(key);
        let revoked = self
            .all()
            .filter(|key| lacks(other, key))
            .map(|key| (key.id(), None));
        let lost = other
            .all()
            .filter(|key| lacks(self, key))
            .map(|key| (key.id(), Some(key.clone())));
        let mut wanted = Wanted::from_iter(revoked);
        wanted.extend(lost);
        wanted
    }

    /// Returns the transactions that bring about a state.
    pub(super) fn transactions(&self, mut wanted: Wanted) -> Result<Vec<Vec<Write>>, PolicyError> {
        wanted.retain(|id, key| self.find(id) != key.as_ref());
        Ok(groups(self.writes_of_table(&wanted)?, Write::bytes))
    }

    /// Returns a write for each shard that changes, that is missing, or whose keys still have znodes of their own.
    /// So a key moves in one transaction, and the next change completes an interrupted move.
    fn writes_of_table(&self, wanted: &Wanted) -> Result<Vec<Write>, PolicyError> {
        let mut changed = by_shard(wanted.keys());
        let mut singles = by_shard(&self.directory.ids);
        let mut writes = Vec::new();
        for index in 0..=u8::MAX {
            let [changed, deleted] =
                [&mut changed, &mut singles].map(|ids| ids.remove(&index).unwrap_or_default());
            let version = self.shards.get(&index).map(|(stat, _)| stat.version);
            if changed.is_empty() && deleted.is_empty() && version.is_some() {
                continue;
            }
            let kept = self
                .shard(index)
                .iter()
                .filter(|key| !wanted.contains_key(&key.id()));
            let shard: Shard<_> = kept
                .chain(changed.iter().flat_map(|id| &wanted[id]))
                .cloned()
                .collect();
            let path = shard_path::<ApiKey>(index);
            let write = Write {
                deleted,
                path: path.clone(),
                data: shard.encode(),
                version,
            };
            if shard.rows().len() > ApiKey::MAX_PER_SHARD || write.bytes() > RECORD_BYTES_MAX {
                return Err(PolicyError::Refused(format!(
                    "{path} has room for {} keys and {RECORD_BYTES_MAX} bytes; use another key",
                    ApiKey::MAX_PER_SHARD
                )));
            }
            writes.push(write);
        }
        Ok(writes)
    }
}

fn by_shard<'i>(ids: impl IntoIterator<Item = &'i String>) -> BTreeMap<u8, Vec<String>> {
    let mut shards = BTreeMap::<_, Vec<_>>::new();
    for id in ids {
        if let Some(index) = ApiKey::shard_of_id(id) {
            shards.entry(index).or_default().push(id.clone());
        }
    }
    shards
}
