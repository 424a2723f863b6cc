//! Fences that also grow across a loss of ZooKeeper's data.
//!
//! A fence is the number of the transaction that created a place, plus a *base*. Transaction numbers go back when
//! ZooKeeper is restored or emptied. So each host remembers the highest fence that it has given out, and raises the
//! base if new fences would not be above it. The base is zero, and has no znode, until that happens.

use tokio::{sync::watch, time::sleep};
use zookeeper_client::{Acls, Client, CreateMode, Error};

use super::name::FENCE_BASE;
use crate::zookeeper::{
    INTERNAL_LOCKS, RETRY_PAUSE, ZooKeeperHandle,
    queue::{retried, transaction_number},
};

/// The distance of a raised base from the highest fence of one host. It covers the fences of hosts that are gone,
/// over 256 elections in ZooKeeper.
const MARGIN: u64 = 1 << 40;

/// The znode with the base.
pub(super) struct FenceBase<'c> {
    client: &'c Client,
    path: String,
    acls: Acls<'static>,
}

impl<'c> FenceBase<'c> {
    /// `fleet` is the fleet's root as seen by `client`.
    pub(super) fn new(client: &'c Client, fleet: &str, acls: Acls<'static>) -> Self {
        let path = format!("{fleet}/{FENCE_BASE}");
        Self { client, path, acls }
    }

    /// Returns the fence of a transaction.
    pub(super) async fn fence(&self, transaction: u64) -> Result<u64, Error> {
        self.fence_above(transaction, 0).await
    }

    /// Returns the fence of a transaction that came after the fence `earlier`, and raises the base if necessary.
    pub(super) async fn fence_above(&self, transaction: u64, earlier: u64) -> Result<u64, Error> {
        loop {
            let (base, version) = self.read().await?;
            let fence = base.saturating_add(transaction);
            if fence > earlier {
                return Ok(fence);
            }
            let base = earlier.checked_add(MARGIN);
            let base = base.ok_or(Error::BadArguments(&"the fences are used up"))?;
            match retried(|| self.write(base, version)).await {
                Ok(()) => {
                    tracing::warn!(base, "ZooKeeper has lost data; raised the fences of locks")
                }
                // Another host came first.
                Err(Error::BadVersion | Error::NodeExists) => {}
                Err(error) => return Err(error),
            }
        }
    }

    /// Returns the base, and the version of its znode. A malformed base counts as a lost one.
    async fn read(&self) -> Result<(u64, Option<i32>), Error> {
        match retried(|| self.client.get_data(&self.path)).await {
            Ok((data, stat)) => {
                let base = String::from_utf8_lossy(&data).parse().unwrap_or(0);
                Ok((base, Some(stat.version)))
            }
            Err(Error::NoNode) => Ok((0, None)),
            Err(error) => Err(error),
        }
    }

    async fn write(&self, base: u64, version: Option<i32>) -> Result<(), Error> {
        let (client, path, data) = (self.client, &self.path, base.to_string());
        if version.is_some() {
            return client
                .set_data(path, data.as_bytes(), version)
                .await
                .map(drop);
        }
        let options = CreateMode::Persistent.with_acls(self.acls);
        client
            .create(path, data.as_bytes(), &options)
            .await
            .map(drop)
    }
}

/// Checks after each connection of the node that new fences are above `highest`, so that this also holds for other
/// hosts. It runs until the node's ZooKeeper shell ends, and sends no request while `highest` is zero.
pub fn keep_fences_growing(
    zookeeper: &ZooKeeperHandle,
    highest: watch::Receiver<u64>,
) -> impl Future<Output = ()> + use<> {
    let (mut session, acls) = (zookeeper.session(), zookeeper.acls());
    async move {
        while let Some(client) = session.client().await {
            let earlier = *highest.borrow();
            let check = async {
                // An empty ZooKeeper has no fleet at first.
                while earlier > 0 && raise(&client, acls, earlier).await.is_err() {
                    sleep(RETRY_PAUSE).await;
                }
                std::future::pending().await
            };
            tokio::select! {
                () = session.changed() => {}
                () = check => {}
            }
        }
    }
}

async fn raise(client: &Client, acls: Acls<'static>, earlier: u64) -> Result<(), Error> {
    // Only a write tells the present transaction number. This znode has no data, and no watch on it.
    let written = client.set_data(INTERNAL_LOCKS, b"", None).await?;
    let base = FenceBase::new(client, "", acls);
    let transaction = transaction_number(written.mzxid);
    base.fence_above(transaction, earlier).await.map(drop)
}
