//! Fences that also grow across a loss of ZooKeeper's data.
//!
//! A fence is the number of the transaction that created a place, plus a *base*. Transaction numbers go back when
//! ZooKeeper is restored or emptied. So each host stores the highest fence that it has seen, and raises the base if
//! new fences would not be above it. The base is zero, and has no znode, until that happens.

use std::{convert::Infallible, time::Duration};

use tokio::{sync::watch, time::sleep};
use zookeeper_client::{Acls, Client, CreateMode, Error};

use super::{
    FailureLog, ZooKeeperHandle, explain,
    lock_znodes::FENCE_BASE,
    path::{LIVE, LOCKS},
    queue::{retried, transaction_number},
};

/// The amount by which a raised base exceeds this host's highest fence, since other hosts may have seen higher ones.
/// It equals the transaction numbers of 256 elections in ZooKeeper.
const MARGIN: u64 = 1 << 40;
/// The highest fence in a file. Users compare fences as signed numbers, and later ones need room.
pub const MAX_SAVED_FENCE: u64 = 1 << 62;
/// The pause between two reads of the present fences.
const PERIOD: Duration = Duration::from_secs(10);
/// The pause after a failure.
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// The znode with the base.
pub(crate) struct FenceBase<'c> {
    client: &'c Client,
    path: String,
    acls: Acls<'static>,
}

impl<'c> FenceBase<'c> {
    /// `fleet` is the fleet's root as seen by `client`.
    pub(crate) fn new(client: &'c Client, fleet: &str, acls: Acls<'static>) -> Self {
        let path = format!("{fleet}/{FENCE_BASE}");
        Self { client, path, acls }
    }

    /// Returns the fence of a transaction.
    pub(crate) async fn fence(&self, transaction: u64) -> Result<u64, Error> {
        self.fence_above(transaction, 0).await
    }

    /// Returns the fence of a transaction that came after the fence `earlier`, and raises the base if necessary.
    pub(crate) async fn fence_above(&self, transaction: u64, earlier: u64) -> Result<u64, Error> {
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

    /// Returns a fence above all that were given out, and above `earlier`. The client's root has to be the fleet's.
    pub(crate) async fn next_above(&self, earlier: u64) -> Result<u64, Error> {
        // Only a write tells the present transaction number. This znode has no data, and no watch on it.
        let written = retried(|| self.client.set_data(LOCKS, b"", None)).await?;
        self.fence_above(transaction_number(written.mzxid), earlier)
            .await
    }

    /// Raises the base whenever ZooKeeper has gone back behind `highest`. The client's root has to be the fleet's.
    async fn follow(&self, highest: &watch::Sender<u64>) -> Result<Infallible, Error> {
        let mut checked_base = None;
        loop {
            let earlier = *highest.borrow();
            // Within one connection, fences go back only if somebody deletes the base.
            if earlier > 0 && checked_base != Some(self.read().await?.0) {
                self.next_above(earlier).await?;
            }
            let (base, _) = self.read().await?;
            checked_base = Some(base);
            // The last change of the running daemons came after all locks of those that have left.
            let live = retried(|| self.client.check_stat(LIVE)).await?;
            let changed = transaction_number(live.ok_or(Error::NoNode)?.pzxid);
            note(highest, base.saturating_add(changed));
            sleep(PERIOD).await;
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

/// Notes a fence that was given out, or could have been.
pub(crate) fn note(highest: &watch::Sender<u64>, fence: u64) {
    highest.send_if_modified(|highest| fence > std::mem::replace(highest, fence.max(*highest)));
}

/// Keeps the new fences of all hosts above `highest`, and `highest` above the fences of hosts that have left. It runs
/// until the node's ZooKeeper shell ends.
pub fn keep_fences_growing(
    zookeeper: &ZooKeeperHandle,
    highest: watch::Sender<u64>,
) -> impl Future<Output = ()> + use<> {
    let (mut session, acls) = (zookeeper.session(), zookeeper.acls());
    async move {
        let mut failures = FailureLog::default();
        while let Some(client) = session.client().await {
            let base = FenceBase::new(&client, "", acls);
            let work = async {
                loop {
                    let Err(error) = base.follow(&highest).await;
                    // An empty ZooKeeper has no fleet at first.
                    if error != Error::NoNode && failures.is_new(explain(&error)) {
                        tracing::warn!(
                            error = explain(&error),
                            "cannot check the fences of locks; will retry"
                        );
                    }
                    sleep(RETRY_PAUSE).await;
                }
            };
            tokio::select! {
                () = session.changed() => {}
                () = work => {}
            }
        }
    }
}
