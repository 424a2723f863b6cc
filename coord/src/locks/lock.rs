//! One lock in one ZooKeeper session: its directories, and the data of its places.

use std::sync::Arc;

use tokio::sync::watch;
use weir_model::Nanos;
use zookeeper_client::{Acls, Client, CreateMode, Error, MultiWriter, Stat};

use super::name::{LockName, is_within, split};
use crate::zookeeper::{
    fences::FenceBase,
    queue::{fencing, retried},
};

/// The data with which Curator asks a holder to let go.
pub(super) const REVOKED: &[u8] = b"__REVOKE__";
/// Stands between holder and fence in a znode that has replaced the holder's first one.
const FENCE: &str = ", fence ";

/// Access to the znodes of a lock.
#[derive(Clone, Debug)]
pub(super) struct Lock {
    pub(super) name: LockName,
    pub(super) client: Client,
    /// Keeps the connection going while a lock is held.
    pub(super) _sessions: watch::Receiver<Option<Client>>,
    /// The ACL of znodes below the fleet's root.
    pub(super) acls: Acls<'static>,
    /// The ACL of this host's places in the lock.
    pub(super) place_acls: Acls<'static>,
    /// The text in this host's places.
    pub(super) holder: Arc<str>,
    /// Reads a clock that also counts the time in which the host sleeps.
    pub(super) clock: fn() -> Nanos,
}

impl Lock {
    pub(super) fn fence_base(&self) -> FenceBase<'_> {
        FenceBase::new(&self.client, &self.name.fleet, self.acls)
    }

    /// Returns the fence of a place with this data.
    pub(super) async fn fence_of(&self, data: &[u8], stat: &Stat) -> Result<u64, Error> {
        match holder_and_fence(data).1 {
            Some(fence) => Ok(fence),
            None => self.fence_base().fence(fencing(stat)).await,
        }
    }

    /// Creates a directory and its missing parents. ZooKeeper removes them when they have been empty for a
    /// while. Outside the fleet they get their parent's ACL, so that other programs can use them.
    pub(super) async fn make_containers(&self, path: &str) -> Result<(), Error> {
        let client = &self.client;
        let mut missing = Vec::new();
        let mut existing = path;
        while !existing.is_empty() && retried(|| client.check_stat(existing)).await?.is_none() {
            if existing == self.name.fleet {
                return Err(Error::BadArguments(
                    &"no node has initialised the fleet yet",
                ));
            }
            missing.push(existing);
            existing = split(existing).0;
        }
        if missing.is_empty() {
            return Ok(());
        }
        let inherited;
        let acls = if is_within(path, &self.name.fleet) {
            self.acls
        } else {
            let parent = if existing.is_empty() { "/" } else { existing };
            inherited = retried(|| client.get_acl(parent)).await?.0;
            Acls::new(&inherited)
        };
        let options = CreateMode::Container.with_acls(acls);
        for directory in missing.into_iter().rev() {
            match retried(|| client.create(directory, b"", &options)).await {
                Ok(_) | Err(Error::NodeExists) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// Creates a directory of the fleet that stays.
    pub(super) async fn make_directory(&self, path: &str) -> Result<(), Error> {
        let options = CreateMode::Persistent.with_acls(self.acls);
        retried(|| self.client.mkdir(path, &options)).await
    }
}

/// Returns the children of a directory; none if it is missing.
pub(super) async fn children(client: &Client, directory: &str) -> Result<Vec<String>, Error> {
    match retried(|| client.list_children(directory)).await {
        Err(Error::NoNode) => Ok(Vec::new()),
        found => found,
    }
}

/// Commits a transaction. The error is that of its first failed operation.
pub(super) async fn commit(mut writer: MultiWriter<'_>) -> Result<(), Error> {
    writer.commit().await.map(drop).map_err(Error::from)
}

/// Returns the data of a place whose own creation is later than its fence.
pub(super) fn data_with_fence(holder: &str, fence: u64) -> Vec<u8> {
    format!("{holder}{FENCE}{fence}").into_bytes()
}

/// Returns the holder in the data of a place, and the fence if there is one.
pub(super) fn holder_and_fence(data: &[u8]) -> (String, Option<u64>) {
    let text = String::from_utf8_lossy(data);
    let parts = text.rsplit_once(FENCE);
    match parts.and_then(|(holder, fence)| Some((holder, fence.parse().ok()?))) {
        Some((holder, fence)) => (holder.to_owned(), Some(fence)),
        None => (text.into_owned(), None),
    }
}
