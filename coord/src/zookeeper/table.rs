//! A table of rows with an end, in 256 znodes. Every node has a copy, and any node changes it without a leader.
//!
//! One znode for each row would make every node list all children after each change, and a listing ends at 1 MB.
//!
//! The first write creates the directory. If ZooKeeper comes back empty or from an older copy, the history of each
//! znode shows that, and the nodes store their copies again. The newest one prevails, together with all changes that
//! were made after the loss.

mod clock;
mod follow;
pub(super) mod history;
mod replica;
mod rows;
mod snapshot;
mod write;

use std::{collections::BTreeSet, sync::Arc};

use tokio::sync::{Mutex, mpsc, oneshot, watch};
use weir_system::{in_background, unix_time};

pub use rows::{Change, MAX_ROWS_PER_SHARD, Outcome, Row, SHARDS, Shard, Unreadable};
pub use snapshot::{Freshness, Snapshot};
pub use write::ChangeError;

pub(super) use history::History;
pub(super) use replica::RECOVERED;
pub(super) use rows::{shard_index, shard_path};

use super::{PolicyError, Store};
use replica::{Replica, SHARDS_PER_ROUND};
use write::{Call, MAX_WAITING_CALLS};

/// The table of one kind of row. Its tasks run until the node's ZooKeeper shell ends.
#[derive(Clone, Debug)]
pub struct Table<R: Row> {
    /// Reads and writes take turns, so that the copy never returns to an earlier state of a znode.
    replica: Arc<Mutex<Replica<R>>>,
    calls: mpsc::Sender<Call<R>>,
    copy: watch::Receiver<Snapshot<R>>,
}

impl<R: Row> Table<R> {
    /// Follows the table, beginning with the copy from this host's disk.
    #[must_use]
    pub fn start(store: Store, saved: Snapshot<R>) -> Self {
        let (sender, copy) = watch::channel(saved);
        let replica = Arc::new(Mutex::new(Replica::new(store.clone(), sender.clone())));
        let (calls, waiting) = mpsc::channel(MAX_WAITING_CALLS);
        tokio::spawn(follow::follow(store.clone(), Arc::clone(&replica), sender));
        tokio::spawn(write::serve(Arc::clone(&replica), waiting));
        Self {
            replica,
            calls,
            copy,
        }
    }

    /// Returns this host's copy, with notice of its changes.
    #[must_use]
    pub fn copy(&self) -> watch::Receiver<Snapshot<R>> {
        self.copy.clone()
    }

    /// Makes changes, and returns the result of each. The copy has the successful ones by then. The changes of one
    /// shard are made in their order and in one write. A host with a wrong clock refuses all if one has an end.
    pub async fn change(&self, changes: Vec<Change<R>>) -> Vec<Result<Outcome<R>, ChangeError>> {
        let has_end = |change: &Change<R>| match change {
            Change::Put(row) => row.ends_at_ms() != u64::MAX && !row.is_copy(),
            Change::Remove { .. } => false,
        };
        if let Some(reason) = clock::refusal(weir_clock::read(), unix_time())
            && changes.iter().any(has_end)
        {
            return vec![Err(ChangeError::Unchanged(reason.into())); changes.len()];
        }
        self.copy_changes(changes).await
    }

    /// Like [`Self::change`], for changes that follow another region. This host's clock has not set their ends.
    pub async fn copy_changes(
        &self,
        changes: Vec<Change<R>>,
    ) -> Vec<Result<Outcome<R>, ChangeError>> {
        let stopped = stopped();
        let mut results = Vec::from_iter(changes.iter().map(|_| Err(stopped.clone())));
        let mut replies = Vec::new();
        for (shard, positions, changes) in in_background(|| rows::by_shard(changes)).await {
            let (reply_to, reply) = oneshot::channel();
            // A call that is not accepted gets no reply.
            let _ = self
                .calls
                .send(Call::new(shard, changes, 0, reply_to))
                .await;
            replies.push((positions, reply));
        }
        for (positions, reply) in replies {
            match reply.await {
                Ok(Ok(outcomes)) => {
                    for (position, outcome) in positions.into_iter().zip(outcomes) {
                        results[position] = Ok(outcome);
                    }
                }
                Ok(Err(error)) => {
                    for position in positions {
                        results[position] = Err(error.clone());
                    }
                }
                Err(_) => {}
            }
        }
        results
    }

    /// Records that shards include the states of these times, since a backup of them was restored. A host that
    /// returns with an older copy then changes nothing.
    ///
    /// # Errors
    ///
    /// [`ChangeError`]. A retry is safe.
    pub async fn include(&self, times_ms: Vec<(u8, i64)>) -> Result<(), ChangeError> {
        let mut replies = Vec::new();
        for (shard, time_ms) in times_ms {
            let (reply_to, reply) = oneshot::channel();
            let call = Call::new(shard, Vec::new(), time_ms, reply_to);
            let _ = self.calls.send(call).await;
            replies.push(reply);
        }
        for reply in replies {
            reply.await.map_err(|_| stopped())??;
        }
        Ok(())
    }

    /// Returns the copy, in which these shards include all earlier writes.
    ///
    /// # Errors
    ///
    /// If they cannot be read.
    pub async fn latest(&self, shards: BTreeSet<u8>) -> Result<Snapshot<R>, PolicyError> {
        for indexes in Vec::from_iter(shards).chunks(SHARDS_PER_ROUND) {
            let mut replica = self.replica.lock().await;
            if replica.open().await? {
                replica.read(indexes).await?;
            }
        }
        Ok(self.copy.borrow().clone())
    }

    /// Returns the copy after all earlier writes, and the number of writes that the table has had.
    ///
    /// # Errors
    ///
    /// If it cannot be read.
    pub async fn whole(&self) -> Result<(Snapshot<R>, u64), PolicyError> {
        let mut replica = self.replica.lock().await;
        for indexes in replica.compare().await?.chunks(SHARDS_PER_ROUND) {
            replica.read(indexes).await?;
        }
        Ok((self.copy.borrow().clone(), replica.writes()))
    }

    /// Stores this host's copy again where ZooKeeper has lost it.
    ///
    /// # Errors
    ///
    /// If ZooKeeper may still lack it.
    pub async fn recover(&self) -> Result<(), PolicyError> {
        self.whole().await.map(drop)
    }
}

fn stopped() -> ChangeError {
    ChangeError::Unknown("the node is stopping".into())
}
