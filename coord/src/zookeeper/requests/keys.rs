//! The hashes of API keys. A record never changes: it is added, and later deleted. An operator may then add
//! the same key again, so that its id returns with another record.
//!
//! Each change also writes the directory's own data, so that ZooKeeper records its time. Older nodes neither
//! read nor write that data.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use serde::{Deserialize, Serialize};
use tokio::sync::watch;
use weir_model::requests::ApiKey;
use weir_proto::backup::groups;
use zookeeper_client::{Client, Error, MultiReadResult, MultiWriter};

use super::{
    changes::{Changes, Part},
    copies::being_recovered,
    revision::Revision,
    store::{RequestsStore, contended},
};
use crate::zookeeper::{
    link::{ZNODES_PER_ROUND_TRIP, parse},
    path::API_KEYS,
    policy::{PolicyError, json, unread},
};

/// The name of the data in errors.
const SUBJECT: &str = "the API keys";

/// All keys of a fleet at one time.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KeySet {
    /// The keys, by hash.
    pub keys: Vec<ApiKey>,
    /// The state of their directory.
    pub revision: Revision,
}

/// The directory's own data.
#[derive(Default, Serialize, Deserialize)]
struct DirectoryRecord {
    /// The time of the last change, if the keys were only stored again since.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    recovered_from_ms: Option<i64>,
}

/// The directory, as it was read.
#[derive(Clone, Default)]
pub(in crate::zookeeper) struct Directory {
    pub(in crate::zookeeper) revision: Revision,
    /// The version of its data; `None` if it does not exist.
    version: Option<i32>,
    ids: BTreeSet<String>,
}

/// The keys that were read from one state of the directory. The next attempt after a failure goes on from there.
#[derive(Default)]
struct Reading {
    directory: Directory,
    keys: BTreeMap<String, ApiKey>,
}

impl Reading {
    fn of(known: &KeySet) -> Self {
        let keys: BTreeMap<_, _> = known
            .keys
            .iter()
            .map(|key| (key.id(), key.clone()))
            .collect();
        let directory = Directory {
            revision: known.revision,
            version: None,
            ids: keys.keys().cloned().collect(),
        };
        Self { directory, keys }
    }

    /// Keeps the keys that a later state still has. If it had more changes than its ids show, any record may have
    /// been replaced, and none is kept.
    fn advance(&mut self, later: &Directory) {
        let visible = later.ids.symmetric_difference(&self.directory.ids).count();
        let is_explained =
            later.revision.child_changes_since(self.directory.revision) == Some(visible);
        self.keys
            .retain(|id, _| is_explained && later.ids.contains(id));
        self.directory.clone_from(later);
    }

    /// Returns the changes after which the directory has exactly these keys.
    fn changes_to(&self, keys: &[ApiKey]) -> KeyChanges {
        let wanted: BTreeMap<String, &ApiKey> = keys.iter().map(|key| (key.id(), key)).collect();
        let is_right = |id: &String| {
            wanted
                .get(id)
                .is_some_and(|key| self.keys.get(id) == Some(key))
        };
        let revoked = self.directory.ids.iter().filter(|id| !is_right(id));
        let lost = wanted.iter().filter(|(id, _)| !is_right(id));
        let revoked = revoked.map(|id| (id.clone(), None));
        revoked
            .chain(lost.map(|(id, key)| (id.clone(), Some(json(key)))))
            .collect()
    }
}

/// Changes of keys by id: the record to add, or `None` for a deletion.
pub(in crate::zookeeper) type KeyChanges = Vec<(String, Option<Vec<u8>>)>;

/// Returns the time of the last change of the keys, and true if they were stored again since. The arguments are
/// the data of the directory and the time of its last write.
pub(in crate::zookeeper) fn time_of_keys(data: &[u8], written_at_ms: i64) -> (i64, bool) {
    match parse::<DirectoryRecord>(data).map(|record| record.recovered_from_ms) {
        Ok(Some(changed_at_ms)) => (changed_at_ms, true),
        Ok(None) => (written_at_ms, false),
        // Only older nodes have changed keys.
        Err(_) => (0, false),
    }
}

impl RequestsStore {
    /// Stores a key.
    ///
    /// # Errors
    ///
    /// [`PolicyError`] tells if anything was changed.
    pub async fn add_key(&self, key: &ApiKey) -> Result<(), PolicyError> {
        let (path, options) = (path_of(&key.id()), self.persistent());
        // Usually the directory exists.
        self.write(|writer| writer.add_create(API_KEYS, b"", &options))
            .await?;
        let added = self.write(|writer| {
            writer.add_create(&path, &json(key), &options)?;
            record_time(writer)
        });
        added.await?.then_some(()).ok_or_else(contended)
    }

    /// Deletes a key, if it is still stored.
    ///
    /// # Errors
    ///
    /// [`PolicyError`]. A retry is safe.
    pub async fn revoke_key(&self, key: &ApiKey) -> Result<(), PolicyError> {
        let deleted = self.write(|writer| {
            writer.add_delete(&path_of(&key.id()), None)?;
            record_time(writer)
        });
        deleted.await.map(drop)
    }

    /// Returns all keys by id, after all earlier writes. It reads only those that are not `known`. Call it before
    /// a change, since it waits until ZooKeeper has the keys that this host has.
    ///
    /// # Errors
    ///
    /// If they cannot be read.
    pub async fn keys(&self, known: &KeySet) -> Result<Vec<ApiKey>, PolicyError> {
        let directory = self.key_directory().await?;
        self.read_keys(&directory, &mut Reading::of(known)).await
    }

    /// Returns the directory, once it is at least as new as this host's keys.
    pub(in crate::zookeeper) async fn key_directory(&self) -> Result<Directory, PolicyError> {
        self.caught_up(
            SUBJECT,
            || self.stored_key_directory(),
            |found, known| found.revision.is_behind(known.keys),
        )
        .await
    }

    async fn stored_key_directory(&self) -> Result<Directory, PolicyError> {
        let mut access = self.access();
        access.read_latest(read_directory).await.map_err(unread)
    }

    /// Returns the keys of a directory. It reads only those that `read` lacks, and adds them there.
    async fn read_keys(
        &self,
        directory: &Directory,
        read: &mut Reading,
    ) -> Result<Vec<ApiKey>, PolicyError> {
        read.advance(directory);
        let is_new = |id: &&String| !read.keys.contains_key(*id);
        let new: Vec<String> = directory.ids.iter().filter(is_new).cloned().collect();
        // Each round trip has a time limit of its own.
        for ids in new.chunks(ZNODES_PER_ROUND_TRIP) {
            let keys: Vec<ApiKey> = self.named_records(API_KEYS, ids).await?;
            read.keys
                .extend(keys.into_iter().map(|key| (key.id(), key)));
        }
        let key_of = |id| read.keys.get(id).cloned();
        let mut keys: Vec<ApiKey> = directory.ids.iter().filter_map(key_of).collect();
        keys.sort_by_key(|key| key.hash);
        Ok(keys)
    }

    /// Keeps `keys` equal to ZooKeeper's, until the shell ends. It may begin with the copy from this
    /// host's disk.
    pub async fn mirror_keys(&self, keys: &watch::Sender<Option<Arc<KeySet>>>) {
        let mut changes = Changes::new(self, API_KEYS, Part::Children);
        let mut read = keys
            .borrow()
            .as_deref()
            .map(Reading::of)
            .unwrap_or_default();
        let note = |copy: &KeySet| self.copies.with(|known| known.keys = copy.revision);
        keys.borrow().as_deref().inspect(|saved| note(saved));
        while changes.next().await {
            let known = keys.borrow().clone();
            match self.follow_keys(known.as_deref(), &mut read).await {
                Ok(found) if known.as_deref() == Some(&found) => {}
                Ok(found) => {
                    note(&found);
                    keys.send_replace(Some(Arc::new(found)));
                }
                Err(error) => changes.failed(error.to_string()).await,
            }
        }
    }

    /// Returns the stored keys. If they are older than the `known` ones, those replace them first: lost keys
    /// return, and revoked ones are deleted again.
    async fn follow_keys(
        &self,
        known: Option<&KeySet>,
        read: &mut Reading,
    ) -> Result<KeySet, PolicyError> {
        let mut directory = self.stored_key_directory().await?;
        if let Some(known) = known.filter(|known| directory.revision.is_behind(known.revision)) {
            self.require_fleet().await?;
            self.read_keys(&directory, read).await?;
            let changes = read.changes_to(&known.keys);
            tracing::warn!(
                changes = changes.len(),
                "ZooKeeper lost changes of API keys; storing them again"
            );
            let changed_at_ms = Some(known.revision.changed_at_ms);
            self.change_keys(&directory, changes, changed_at_ms).await?;
            directory = self.stored_key_directory().await?;
            // Another node is at work.
            if directory.revision.is_behind(known.revision) {
                return Err(being_recovered(SUBJECT));
            }
        }
        Ok(KeySet {
            keys: self.read_keys(&directory, read).await?,
            revision: directory.revision,
        })
    }

    /// Makes many changes. Returns false if another write came between. `recovered_from_ms` is the time of the
    /// resulting state, if that is only stored again.
    ///
    /// The directory keeps an earlier time until the last transaction, so no host with the resulting state takes a
    /// part of it for the whole.
    pub(in crate::zookeeper) async fn change_keys(
        &self,
        directory: &Directory,
        changes: KeyChanges,
        recovered_from_ms: Option<i64>,
    ) -> Result<bool, PolicyError> {
        let before_ms = recovered_from_ms.map_or(i64::MAX, |time| time.saturating_sub(1));
        let unfinished = Some(directory.revision.changed_at_ms.min(before_ms));
        let mut groups = groups(changes, |(_, record)| record.as_ref().map_or(0, Vec::len));
        let last = (groups.pop().unwrap_or_default(), recovered_from_ms);
        let mut transactions: Vec<_> = groups
            .into_iter()
            .map(|group| (group, unfinished))
            .collect();
        transactions.push(last);
        let options = self.persistent();
        let mut version = directory.version;
        for (changes, recovered_from_ms) in transactions {
            let record = json(&DirectoryRecord { recovered_from_ms });
            let written = self.write(|writer| {
                match version {
                    Some(_) => writer.add_set_data(API_KEYS, &record, version)?,
                    None => writer.add_create(API_KEYS, &record, &options)?,
                }
                changes.iter().try_for_each(|(id, key)| match key {
                    Some(key) => writer.add_create(&path_of(id), key, &options),
                    None => writer.add_delete(&path_of(id), None),
                })
            });
            if !written.await? {
                return Ok(false);
            }
            version = Some(version.map_or(0, |version| version.wrapping_add(1)));
        }
        Ok(true)
    }
}

/// Reads the directory's data and children in one request, so that they belong together.
async fn read_directory(client: Client) -> Result<Directory, Error> {
    let mut reader = client.new_multi_reader();
    reader.add_get_data(API_KEYS)?;
    reader.add_get_children(API_KEYS)?;
    let mut directory = Directory {
        revision: Revision::MISSING,
        version: None,
        ids: BTreeSet::new(),
    };
    for result in reader.commit().await? {
        match result {
            MultiReadResult::Data { data, stat } => {
                let (changed_at_ms, is_recovered) = time_of_keys(&data, stat.mtime);
                directory.revision = Revision::new(&stat, changed_at_ms, is_recovered);
                directory.version = Some(stat.version);
            }
            MultiReadResult::Children { children } => directory.ids.extend(children),
            MultiReadResult::Error { err } if err != Error::NoNode => return Err(err),
            _ => {}
        }
    }
    Ok(directory)
}

/// Adds the write that gives the directory the time of this transaction. It has no condition, so that changes of
/// different keys do not conflict.
fn record_time(writer: &mut MultiWriter<'_>) -> Result<(), Error> {
    writer.add_set_data(API_KEYS, &json(&DirectoryRecord::default()), None)
}

fn path_of(id: &str) -> String {
    format!("{API_KEYS}/{id}")
}
