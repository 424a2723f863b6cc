//! Follows a table with one persistent recursive watch.

use std::{collections::VecDeque, sync::Arc, time::Duration};

use futures::FutureExt as _;
use tokio::{
    sync::{Mutex, watch},
    time::{Instant, sleep_until, timeout_at},
};
use zookeeper_client::{Client, EventType, PersistentWatcher};

use super::{
    replica::{Replica, SHARDS_PER_ROUND},
    rows::{Row, shard_index},
    snapshot::{Freshness, Snapshot},
};
use crate::zookeeper::{
    outcome::FailureLog,
    policy::{PolicyError, unread},
    recursive_watch::watch_below,
    store::Store,
};

/// Maximum rate of reads after the first load. A storm of changes then delays rows, and does not overload ZooKeeper.
const MAX_BYTES_PER_SECOND: f64 = 2e6;
/// The pause after a failed read.
const RETRY_PAUSE: Duration = Duration::from_millis(500);
/// Time after which all znodes are compared again, since a changed ACL causes no event.
const COMPARISON_PERIOD: Duration = Duration::from_secs(60);

/// Keeps the copy equal to ZooKeeper's table, until the shell ends.
pub(super) async fn follow<R: Row>(
    store: Store,
    replica: Arc<Mutex<Replica<R>>>,
    copy: watch::Sender<Snapshot<R>>,
) {
    let mut session = store.session();
    let mut follower = TableFollower {
        store,
        replica,
        copy,
        watcher: None,
        changed: VecDeque::new(),
        overdue: 0,
        next_comparison: Instant::now(),
        next_round: Instant::now(),
        is_loaded: false,
        reported: FailureLog::default(),
    };
    while session.client().await.is_some() {
        match follower.catch_up().await {
            Ok(()) => follower.reported.clear(),
            Err(error) => follower.failed(&error),
        }
        follower.wait_for_work().await;
    }
}

struct TableFollower<R> {
    store: Store,
    replica: Arc<Mutex<Replica<R>>>,
    copy: watch::Sender<Snapshot<R>>,
    /// `None` at first, and after the end of its session.
    watcher: Option<PersistentWatcher>,
    /// The shards to read, each once, the oldest change first.
    changed: VecDeque<u8>,
    /// The number of those that have waited since the last comparison. The copy is current once they are read.
    overdue: usize,
    /// The time at which all znodes are compared, under a new watch.
    next_comparison: Instant,
    /// The earliest time of the next round.
    next_round: Instant,
    /// True after the first load.
    is_loaded: bool,
    reported: FailureLog,
}

impl<R: Row> TableFollower<R> {
    /// Collects events until a round is due.
    async fn wait_for_work(&mut self) {
        loop {
            let due = match self.changed.is_empty() {
                true => self.next_round.max(self.next_comparison),
                false => self.next_round,
            };
            let event = match &mut self.watcher {
                None => return sleep_until(due).await,
                // A timer would add a millisecond.
                Some(watcher) if due <= Instant::now() => watcher.changed().now_or_never(),
                Some(watcher) => timeout_at(due, watcher.changed()).await.ok(),
            };
            let Some(event) = event else { return };
            if event.event_type == EventType::Session {
                // Events are lost while there is no connection.
                self.next_comparison = Instant::now();
                self.set_current(false);
                self.watcher
                    .take_if(|_| event.session_state.is_terminated());
            } else if event.path == R::DIRECTORY {
                self.next_comparison = Instant::now();
            } else if let Some(index) = shard_index::<R>(&event.path) {
                self.note(index);
            }
        }
    }

    fn note(&mut self, index: u8) {
        if !self.changed.contains(&index) {
            self.changed.push_back(index);
        }
    }

    /// Compares all znodes if that is due, and reads some of the changed ones.
    async fn catch_up(&mut self) -> Result<(), PolicyError> {
        let start = Instant::now();
        let compares = self.next_comparison <= start;
        if compares {
            let watch = |client: Client| async move { watch_below(&client, R::DIRECTORY).await };
            self.watcher = Some(self.store.access().read(watch).await.map_err(unread)?);
        }
        let mut replica = Arc::clone(&self.replica).lock_owned().await;
        if compares {
            for index in replica.compare().await? {
                self.note(index);
            }
            self.overdue = self.changed.len();
            self.next_comparison = start + COMPARISON_PERIOD;
        } else {
            replica.open().await?;
        }
        let count = self.changed.len().min(SHARDS_PER_ROUND);
        let indexes = Vec::from_iter(self.changed.drain(..count));
        let bytes = replica.read(&indexes).await?;
        if self.is_loaded {
            self.next_round = start + Duration::from_secs_f64(bytes as f64 / MAX_BYTES_PER_SECOND);
        }
        self.overdue = self.overdue.saturating_sub(count);
        if self.overdue == 0 {
            self.is_loaded = true;
            self.set_current(true);
        }
        Ok(())
    }

    fn set_current(&self, is_current: bool) {
        self.copy.send_if_modified(|copy| {
            let before = copy.freshness;
            copy.freshness = match before {
                _ if is_current => Freshness::Current,
                Freshness::Incomplete => Freshness::Incomplete,
                Freshness::Stale | Freshness::Current => Freshness::Stale,
            };
            copy.freshness != before
        });
    }

    fn failed(&mut self, error: &PolicyError) {
        self.next_round = Instant::now() + RETRY_PAUSE;
        self.next_comparison = self.next_round;
        self.set_current(false);
        if self.reported.is_new(error.to_string()) {
            tracing::warn!(path = R::DIRECTORY, %error, "cannot read a table; its last rows stay in force");
        }
    }
}
