//! The state of a fleet in a world: one znode, which any node changes, and stores again if ZooKeeper loses it.

use std::{collections::BTreeMap, sync::Arc};

use serde::{Deserialize, Serialize};
use tokio::sync::watch;
use weir_coord_core::regions::RegionState;
use weir_model::{FleetId, regions::Portion};
use zookeeper_client::Client;

use super::{
    changes::{Changes, Part},
    edition::Edition,
    handle::{MAX_ATTEMPTS, Store, contended, if_present},
};
use crate::zookeeper::{
    path,
    policy::{PolicyError, unread},
};

/// The version of the stored format.
const VERSION: u32 = 1;

/// The content of the znode. The default stands for a fleet that has never had a regions file.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredWorld {
    version: Version,
    /// A number that grows with each write, and is never below the revision of the portion.
    pub revision: u64,
    /// `None` outside a world.
    pub state: Option<RegionState>,
    /// The editions of the documents and tables, by subject. They begin anew with each source.
    #[serde(default)]
    pub editions: BTreeMap<String, Edition>,
}

impl StoredWorld {
    /// Returns this fleet's part of the worldwide limits; `None` outside a world, where it has the whole of them.
    #[must_use]
    pub fn portion(&self) -> Option<&Portion> {
        self.state.as_ref().map(RegionState::portion)
    }

    /// Returns the state if this fleet is a region of its record. A removed or replaced fleet is none.
    #[must_use]
    pub fn as_member(&self) -> Option<&RegionState> {
        self.state.as_ref().filter(|state| state.own().is_some())
    }

    /// Returns the era and the fleet of the source; `None` unless this fleet is a region.
    #[must_use]
    pub fn source(&self) -> Option<(u64, FleetId)> {
        let record = self.as_member()?.record();
        Some((record.era, record.source_fleet()?))
    }
}

/// The number [`VERSION`], and no other.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "u32", into = "u32")]
struct Version;

impl From<Version> for u32 {
    fn from(_: Version) -> Self {
        VERSION
    }
}

impl TryFrom<u32> for Version {
    type Error = String;

    fn try_from(found: u32) -> Result<Self, String> {
        (found == VERSION)
            .then_some(Self)
            .ok_or_else(|| format!("it has the format {found}, expected {VERSION}; upgrade Weir"))
    }
}

/// The znode with this host's copy, which never returns to an earlier revision.
#[derive(Clone, Debug)]
pub struct WorldStore {
    store: Store,
    copy: watch::Sender<Arc<StoredWorld>>,
}

impl WorldStore {
    /// Creates the store with the copy from this host's disk.
    #[must_use]
    pub fn new(store: Store, saved: StoredWorld) -> Self {
        Self {
            store,
            copy: watch::Sender::new(Arc::new(saved)),
        }
    }

    /// Returns this host's copy, with notice of its changes.
    #[must_use]
    pub fn copy(&self) -> watch::Receiver<Arc<StoredWorld>> {
        self.copy.subscribe()
    }

    /// Keeps the copy current until the shell ends.
    pub async fn mirror(self) {
        let mut changes = Changes::new(&self.store, path::WORLD, Part::Data);
        while changes.next().await {
            if let Err(error) = self.latest().await {
                changes.failed(error.to_string()).await;
            }
        }
    }

    /// Returns a state that includes all earlier writes. The copy has it by then.
    ///
    /// # Errors
    ///
    /// If it cannot be read.
    pub async fn latest(&self) -> Result<Arc<StoredWorld>, PolicyError> {
        Ok(self.read().await?.0)
    }

    /// Stores the state that `change` makes of the latest one, and returns the result. The copy has it by then.
    ///
    /// # Errors
    ///
    /// If it cannot be read or written.
    pub async fn change(
        &self,
        change: impl Fn(&StoredWorld) -> Option<RegionState>,
    ) -> Result<Arc<StoredWorld>, PolicyError> {
        for _ in 0..MAX_ATTEMPTS {
            let (before, znode_version) = self.read().await?;
            let state = change(&before);
            if state == before.state {
                return Ok(before);
            }
            let of_portion = state.as_ref().map_or(0, |state| state.portion().revision);
            let mut after = StoredWorld {
                version: Version,
                revision: of_portion.max(before.revision + 1),
                state,
                editions: BTreeMap::new(),
            };
            if after.source() == before.source() {
                after.editions.clone_from(&before.editions);
            }
            if self.write(&after, znode_version).await? {
                return Ok(self.keep(after));
            }
        }
        Err(contended())
    }

    /// Stores the edition of a subject. Returns false if that or the source has changed since `known` was read.
    ///
    /// # Errors
    ///
    /// If it cannot be read or written.
    pub async fn set_edition(
        &self,
        known: &StoredWorld,
        subject: &str,
        edition: &Edition,
    ) -> Result<bool, PolicyError> {
        if known.editions.get(subject) == Some(edition) {
            return Ok(true);
        }
        for _ in 0..MAX_ATTEMPTS {
            let (latest, znode_version) = self.read().await?;
            let mut world = Arc::unwrap_or_clone(latest);
            let replaced = world.editions.insert(subject.to_owned(), edition.clone());
            if world.source() != known.source() || replaced.as_ref() != known.editions.get(subject)
            {
                return Ok(false);
            }
            world.revision += 1;
            if self.write(&world, znode_version).await? {
                self.keep(world);
                return Ok(true);
            }
        }
        Err(contended())
    }

    /// Returns the content and the version of the znode, after storing the copy again if that is newer.
    async fn read(&self) -> Result<(Arc<StoredWorld>, Option<i32>), PolicyError> {
        for _ in 0..MAX_ATTEMPTS {
            let known = self.copy.borrow().clone();
            let read =
                |client: Client| async move { if_present(client.get_data(path::WORLD).await) };
            let znode = self
                .store
                .access()
                .read_latest(read)
                .await
                .map_err(unread)?;
            let znode_version = znode.as_ref().map(|(_, stat)| stat.version);
            let found = znode.map(|(data, _)| serde_json::from_slice::<StoredWorld>(&data));
            let found = found
                .transpose()
                .map_err(|error| {
                    PolicyError::Refused(format!("cannot read the record of the world: {error}"))
                })?
                .unwrap_or_default();
            if found.revision >= known.revision {
                return Ok((self.keep(found), znode_version));
            }
            if self.write(&known, znode_version).await? {
                tracing::warn!("ZooKeeper had lost the record of the world; stored it again");
            }
        }
        Err(contended())
    }

    /// Returns false if another write came first.
    async fn write(
        &self,
        world: &StoredWorld,
        znode_version: Option<i32>,
    ) -> Result<bool, PolicyError> {
        self.store.require_fleet().await?;
        let data = serde_json::to_vec(world).expect("a record of numbers and text is JSON");
        self.store.put(path::WORLD, &data, znode_version).await
    }

    fn keep(&self, found: StoredWorld) -> Arc<StoredWorld> {
        let found = Arc::new(found);
        self.copy.send_if_modified(|known| {
            let is_new = found.revision >= known.revision && found != *known;
            if is_new {
                *known = Arc::clone(&found);
            }
            is_new
        });
        found
    }
}
