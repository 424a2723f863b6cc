//! The hashes of API keys. A record never changes: it is added, and later deleted. An operator may then add
//! the same key again, so that its id returns with another record.
//!
//! The keys are in the 256 znodes of a table. Release 0.8.0 gives each of the first 10,000 a znode of its own, in the
//! same directory. Readers join both forms, and the next change moves all keys into the table.
//!
//! Each change also writes the directory's own data, so that ZooKeeper records its time, and adds itself to the history
//! there. By these a host finds out that ZooKeeper has come back with an older state, also if that was changed
//! since, and stores its keys again. The keys share only the formats of a [`Table`](crate::zookeeper::table::Table).

mod directory;
mod merge;
mod revoked;
mod set;
mod writes;

use std::sync::Arc;

use tokio::sync::{MutexGuard, watch};
use weir_model::requests::{ApiKey, RevokedKeys};
use weir_system::in_background;

pub(in crate::zookeeper) use directory::time_of_keys;
pub use set::KeySet;

use super::{
    changes::{Changes, Part},
    copies::being_recovered,
    handle::{MAX_ATTEMPTS, Store, contended},
};
use crate::zookeeper::{
    path::API_KEYS,
    policy::{PolicyError, json, unread},
    table::history::Mark,
};
use directory::{Directory, DirectoryRecord, Head};
use merge::{followed_by, marks_of};
use writes::{Wanted, Write, additions};

/// Number of attempts at a write of the directory or of the revoked ids, which all changes share. Each failure means
/// that another change has succeeded. After the last, the change is planned again or refused.
const MAX_RIVALS: usize = 64;

/// The name of the data in errors.
const SUBJECT: &str = "the API keys";

/// The kind of the state that several transactions bring about.
enum Target {
    /// A new state, in which these keys have changed.
    Changed(Vec<Mark>),
    /// The state of this time, stored again in place of an older one.
    Recovered(i64),
    /// The lost state of this time, together with the later changes.
    Merged(i64),
}

/// The API keys, and the list of revoked ones.
#[derive(Clone, Copy, Debug)]
pub struct Keys<'s> {
    pub(in crate::zookeeper) store: &'s Store,
}

impl Store {
    /// Returns the access to the API keys, and the list of revoked ones.
    #[must_use]
    pub const fn keys(&self) -> Keys<'_> {
        Keys { store: self }
    }
}

impl<'s> Keys<'s> {
    /// Waits until no other caller on this node has the turn. Hold it from [`Self::latest`] to the end of a change:
    /// all changes write one znode, so those that have read at the same time refuse each other and read again.
    ///
    /// # Errors
    ///
    /// If ZooKeeper does not answer. All callers learn that at the same time, and not one after the other.
    pub async fn turn(self) -> Result<MutexGuard<'s, ()>, PolicyError> {
        self.store.has_fleet().await?;
        Ok(self.store.key_turn.lock().await)
    }

    /// Stores a key that the `latest` set lacks.
    ///
    /// # Errors
    ///
    /// [`PolicyError`] tells if anything was changed.
    pub async fn add(self, latest: KeySet, key: &ApiKey) -> Result<(), PolicyError> {
        self.change_keys(latest, Wanted::from([(key.id(), Some(key.clone()))]))
            .await
    }

    /// Stores keys that the `latest` set lacks, in several transactions.
    ///
    /// # Errors
    ///
    /// [`PolicyError`]. Some of the keys may be stored.
    pub async fn add_all(self, latest: KeySet, keys: &[ApiKey]) -> Result<(), PolicyError> {
        self.change_keys(latest, additions(keys)).await
    }

    /// Deletes keys of the `latest` set, if they are still stored, and remembers them as revoked.
    ///
    /// # Errors
    ///
    /// [`PolicyError`]. A retry is safe.
    pub async fn revoke(self, latest: KeySet, keys: &[ApiKey]) -> Result<(), PolicyError> {
        self.add_revocations(RevokedKeys::of_ids(keys.iter().map(ApiKey::id)))
            .await?;
        self.change_keys(latest, keys.iter().map(|key| (key.id(), None)).collect())
            .await
    }

    /// Returns all keys, after all earlier writes. It reads only those that are not `known`. Call it before
    /// a change, since it waits until ZooKeeper has the keys that this host has.
    ///
    /// # Errors
    ///
    /// If they cannot be read.
    pub async fn latest(self, known: &KeySet) -> Result<KeySet, PolicyError> {
        let mut set = known.clone();
        self.read_keys(&mut set, self.directory().await?).await?;
        Ok(set)
    }

    /// Returns the directory, once it is at least as new as this host's keys.
    pub(in crate::zookeeper) async fn directory(self) -> Result<Directory, PolicyError> {
        self.store
            .caught_up(
                SUBJECT,
                || self.stored_directory(),
                |found, known| found.lacks(known.keys),
            )
            .await
    }

    async fn stored_directory(self) -> Result<Directory, PolicyError> {
        let expects_table = self.store.copies.with(|known| known.keys.has_table);
        let read = |client| Directory::read(client, expects_table);
        self.store.access().read(read).await.map_err(unread)
    }

    /// Brings a set to the state of a directory, or to a later one if keys have moved since it was listed.
    async fn read_keys(
        self,
        set: &mut KeySet,
        mut directory: Directory,
    ) -> Result<(), PolicyError> {
        for _ in 0..MAX_ATTEMPTS {
            if set.advance(self.store, directory).await? {
                return Ok(());
            }
            directory = self.stored_directory().await?;
            if directory.lacks(set.revision()) {
                return Err(being_recovered(SUBJECT));
            }
            // The missing records are revoked or malformed.
            if !directory.revision.has_table || directory.ids == set.directory.ids {
                return Ok(());
            }
        }
        Err(contended())
    }

    /// Keeps `keys` equal to ZooKeeper's, until the shell ends. It may begin with the copy from this
    /// host's disk. `revoked` is this host's list of revoked keys.
    pub async fn mirror(
        self,
        keys: &watch::Sender<Option<Arc<KeySet>>>,
        revoked: &watch::Receiver<RevokedKeys>,
    ) {
        let mut changes = Changes::new(self.store, API_KEYS, Part::DataAndChildren);
        let mut read = keys.borrow().as_deref().cloned().unwrap_or_default();
        let note = |copy: &KeySet| self.store.copies.with(|known| known.keys = copy.revision());
        keys.borrow().as_deref().inspect(|saved| note(saved));
        while changes.next().await {
            let known = keys.borrow().clone();
            match self.follow_keys(known, revoked, &mut read).await {
                Ok(()) => {
                    note(&read);
                    keys.send_replace(Some(Arc::new(read.clone())));
                }
                Err(error) => changes.failed(error.to_string()).await,
            }
        }
    }

    /// Reads the stored keys. If they lack changes of the `known` ones, it makes those first: lost keys
    /// return, and revoked ones are deleted again.
    async fn follow_keys(
        self,
        known: Option<Arc<KeySet>>,
        revoked: &watch::Receiver<RevokedKeys>,
        read: &mut KeySet,
    ) -> Result<(), PolicyError> {
        let mut directory = self.stored_directory().await?;
        if let Some(known) = known.filter(|known| directory.lacks(known.revision())) {
            let revision = known.revision();
            self.store.require_fleet().await?;
            read.advance(self.store, directory).await?;
            tracing::warn!("ZooKeeper lost changes of API keys; storing them again");
            let stored = read.clone();
            let (wanted, target) = if stored.revision().is_behind(revision) {
                let wanted = in_background(move || stored.differences_to(&known)).await;
                (wanted, Target::Recovered(revision.changed_at_ms))
            } else {
                let own = revoked.borrow().clone();
                let revoked = self.add_earlier_revocations(own).await?;
                let wanted = in_background(move || stored.missing_from(&known, &revoked)).await;
                (wanted, Target::Merged(revision.changed_at_ms))
            };
            let stored = read.clone();
            let plan = move || stored.transactions(wanted);
            self.write_at_once(&read.directory, in_background(plan).await?, target)
                .await?;
            directory = self.stored_directory().await?;
            // Another node is at work.
            if directory.lacks(revision) {
                return Err(being_recovered(SUBJECT));
            }
        }
        self.read_keys(read, directory).await
    }

    /// Makes an operator's change. It is planned again after other changes of the same keys or shards.
    async fn change_keys(self, mut set: KeySet, wanted: Wanted) -> Result<(), PolicyError> {
        let marks = marks_of(&wanted);
        for _ in 0..MAX_ATTEMPTS {
            let transactions = set.transactions(wanted.clone())?;
            if self
                .write_change(set.directory.head.clone(), &transactions, &marks)
                .await?
            {
                return Ok(());
            }
            set = self.latest(&set).await?;
            let is_taken = |key: &ApiKey| set.find(&key.id()).is_some_and(|other| other != key);
            if wanted.values().flatten().any(is_taken) {
                break;
            }
        }
        Err(contended())
    }

    /// Sends the transactions of a change, between which others may come. It takes one place in the history unless
    /// they do. Returns false if a transaction no longer fits the keys.
    async fn write_change(
        self,
        mut head: Head,
        transactions: &[Vec<Write>],
        marks: &[Mark],
    ) -> Result<bool, PolicyError> {
        let mut own_version = None;
        for writes in transactions {
            let mut is_outdated = own_version.is_some();
            for attempt in 1.. {
                if is_outdated {
                    match self
                        .store
                        .access()
                        .read_latest(Head::read)
                        .await
                        .map_err(unread)?
                    {
                        Some(later) if later != head && attempt <= MAX_RIVALS => head = later,
                        _ => return Ok(false),
                    }
                }
                let record = DirectoryRecord {
                    recovered_from_ms: None,
                    writes: match own_version.is_some() && own_version == head.version {
                        true => head.history.unchanged(),
                        false => followed_by(&head.history, marks.to_vec(), 0),
                    },
                };
                if self.commit_keys(&record, head.version, writes).await? {
                    break;
                }
                is_outdated = true;
            }
            own_version = next_version(head.version);
        }
        Ok(true)
    }

    /// Gives some ids the keys of another region, or none. The latter are remembered as revoked, since this region may
    /// become the source.
    ///
    /// # Errors
    ///
    /// [`PolicyError`]. Some of the changes may be made.
    pub async fn copy(self, latest: KeySet, wanted: Wanted) -> Result<(), PolicyError> {
        let directory = latest.directory.clone();
        let revoked = wanted.iter().filter(|(_, key)| key.is_none());
        self.add_revocations(RevokedKeys::of_ids(revoked.map(|(id, _)| id)))
            .await?;
        let target = Target::Changed(marks_of(&wanted));
        let plan = move || latest.transactions(wanted);
        let is_stored = self
            .write_at_once(&directory, in_background(plan).await?, target)
            .await?;
        is_stored.then_some(()).ok_or_else(contended)
    }

    /// Stores the keys of a backup, as [`Self::write_at_once`] does. `recovered_from_ms` is their time, if they are
    /// newer than the stored ones.
    pub(in crate::zookeeper) async fn restore(
        self,
        latest: KeySet,
        wanted: Wanted,
        recovered_from_ms: Option<i64>,
    ) -> Result<bool, PolicyError> {
        let directory = latest.directory.clone();
        let changed = || Target::Changed(marks_of(&wanted));
        let target = recovered_from_ms.map_or_else(changed, Target::Recovered);
        let transactions = in_background(move || latest.transactions(wanted)).await?;
        self.write_at_once(&directory, transactions, target).await
    }

    /// Makes many changes. Returns false if another write came between.
    ///
    /// The directory keeps an earlier time until the last transaction, so no host with the resulting state takes a
    /// part of it for the whole.
    async fn write_at_once(
        self,
        directory: &Directory,
        mut transactions: Vec<Vec<Write>>,
        target: Target,
    ) -> Result<bool, PolicyError> {
        let Head { version, history } = &directory.head;
        let (recovered_from_ms, writes) = match target {
            Target::Changed(marks) => (None, followed_by(history, marks, 0)),
            Target::Recovered(time_ms) => (Some(time_ms), Vec::new()),
            Target::Merged(time_ms) => (None, followed_by(history, Vec::new(), time_ms)),
        };
        let before_ms = recovered_from_ms.map_or(i64::MAX, |time| time.saturating_sub(1));
        let unfinished = DirectoryRecord {
            recovered_from_ms: Some(directory.revision.changed_at_ms.min(before_ms)),
            writes: match recovered_from_ms {
                Some(_) => Vec::new(),
                None => history.unchanged(),
            },
        };
        let finished = DirectoryRecord {
            recovered_from_ms,
            writes,
        };
        let last = (transactions.pop().unwrap_or_default(), &finished);
        let mut transactions =
            Vec::from_iter(transactions.into_iter().map(|writes| (writes, &unfinished)));
        transactions.push(last);
        let mut version = *version;
        for (writes, record) in transactions {
            if !self.commit_keys(record, version, &writes).await? {
                return Ok(false);
            }
            version = next_version(version);
        }
        Ok(true)
    }

    /// Makes one transaction of `writes` and the directory's record. That replaces `version`, or creates the directory
    /// if there is none. Returns false if another write came between.
    async fn commit_keys(
        self,
        record: &DirectoryRecord,
        version: Option<i32>,
        writes: &[Write],
    ) -> Result<bool, PolicyError> {
        let options = self.store.persistent();
        let record = json(record);
        let proofs = writes
            .iter()
            .map(|write| (&*write.path, Some(&write.data[..])));
        // The next change of any other key replaces the record.
        let last_resort = writes.is_empty().then_some((API_KEYS, Some(&record[..])));
        let proofs = Vec::from_iter(proofs.chain(last_resort));
        self.store
            .write_proven(&proofs, |writer| {
                self.store.add_put(writer, API_KEYS, &record, version)?;
                writes
                    .iter()
                    .try_for_each(|write| write.add_to(writer, &options))
            })
            .await
    }
}

/// Returns the version of the directory after a write that has replaced this one, or has created it.
fn next_version(version: Option<i32>) -> Option<i32> {
    Some(version.map_or(0, |version| version.wrapping_add(1)))
}
