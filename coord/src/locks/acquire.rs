//! Curator's recipes: `InterProcessMutex` for one slot, `InterProcessSemaphoreV2` for more.

use std::{future::pending, time::Duration};

use tokio::time::{Instant, sleep, sleep_until};
use zookeeper_client::Error;

use super::{lock::Lock, name::split};
use crate::zookeeper::{
    RETRY_PAUSE,
    queue::{Contender, Recipe, before, retried},
};

/// Time beyond its deadline for which a contender waits for its turn while slots are free. Then the lock
/// counts as busy.
const TURN_TIMEOUT: Duration = Duration::from_secs(3);

/// An ephemeral znode that holds a slot. It is deleted when this is dropped.
#[derive(Debug)]
pub(super) struct Acquired {
    pub(super) contender: Contender,
    pub(super) place: String,
    /// The number of the transaction that created it.
    pub(super) transaction: u64,
}

impl Lock {
    /// Waits for one of `slots`. Returns `None` if none is free at the deadline.
    ///
    /// `NoNode` means that ZooKeeper has removed an empty directory meanwhile: try again.
    pub(super) async fn acquire(
        &self,
        slots: u32,
        deadline: Option<Instant>,
    ) -> Result<Option<Acquired>, Error> {
        if slots > 1 {
            return self.acquire_lease(slots as usize, deadline).await;
        }
        self.acquire_mutex(self.name.path.clone(), deadline).await
    }

    /// Waits until it is the first in the queue of a directory. Returns `None` if it is not at the deadline.
    pub(super) async fn acquire_mutex(
        &self,
        directory: String,
        deadline: Option<Instant>,
    ) -> Result<Option<Acquired>, Error> {
        let own = self.enter(directory, Recipe::Curator).await?;
        let is_first = own.contender.wait_until_first(&own.place, deadline).await?;
        Ok(is_first.then_some(own))
    }

    /// Waits for its turn, creates a lease, and keeps its turn until there are at most `slots` leases.
    async fn acquire_lease(
        &self,
        slots: usize,
        deadline: Option<Instant>,
    ) -> Result<Option<Acquired>, Error> {
        let queue = self.name.queue_for_leases();
        let turn = self.enter(queue, Recipe::Curator).await?;
        tokio::select! {
            is_first = turn.contender.wait_until_first(&turn.place, None) => is_first?,
            full = self.until_full(slots, deadline) => return full.map(|()| None),
        };
        let directory = self.name.leases();
        let own = self.enter(directory.clone(), Recipe::Lease).await?;
        loop {
            let watched = retried(|| self.client.list_and_watch_children(&directory));
            let (found, watcher) = watched.await?;
            let leases = Recipe::Lease.in_order(found);
            if !leases.iter().any(|name| name == split(&own.place).1) {
                return Err(Error::NoNode);
            }
            if leases.len() <= slots {
                return Ok(Some(own));
            }
            if before(deadline, watcher.changed()).await.is_none() {
                // The next one in the queue must not count this lease.
                own.contender.withdraw().await;
                return Ok(None);
            }
        }
    }

    /// Waits until the deadline has passed and all slots are taken. A queue alone does not make a lock busy.
    async fn until_full(&self, slots: usize, deadline: Option<Instant>) -> Result<(), Error> {
        let Some(deadline) = deadline else {
            return pending().await;
        };
        sleep_until(deadline).await;
        let end = Instant::now() + TURN_TIMEOUT;
        while self.leases().await?.len() < slots && Instant::now() < end {
            sleep(RETRY_PAUSE).await;
        }
        Ok(())
    }

    /// Creates a place at the end of the queue of a directory.
    pub(super) async fn enter(&self, directory: String, recipe: Recipe) -> Result<Acquired, Error> {
        self.make_containers(&directory).await?;
        let contender = Contender::new(self.client.clone(), directory, recipe);
        let (place, transaction) = contender
            .enter(&self.place_acls, self.holder.as_bytes())
            .await?;
        Ok(Acquired {
            contender,
            place,
            transaction,
        })
    }
}
