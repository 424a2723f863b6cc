//! Follows a table with one persistent recursive watch.

use std::{collections::VecDeque, convert::Infallible, sync::Arc, time::Duration};

use futures::FutureExt as _;
use tokio::{
    sync::{Mutex, watch},
    time::{Instant, sleep, timeout_at},
};
use zookeeper_client::{AddWatchMode, Client, EventType, PersistentWatcher, SessionState};

use super::{
    replica::{Replica, SHARDS_PER_ROUND},
    rows::{Row, shard_index},
    snapshot::{Freshness, Snapshot},
};
use crate::zookeeper::{
    outcome::FailureLog,
    policy::{PolicyError, unread},
    requests::RequestsStore,
};

/// Maximum rate of reads after the first load. A storm of changes then delays rows, and does not overload ZooKeeper.
const MAX_BYTES_PER_SECOND: f64 = 2e6;
/// The pause after a failed read.
const RETRY_PAUSE: Duration = Duration::from_millis(500);
/// Time after which all znodes are compared again, since a changed ACL causes no event.
const COMPARISON_PERIOD: Duration = Duration::from_secs(60);

/// Keeps the copy equal to ZooKeeper's table, until the shell ends.
pub(super) async fn follow<R: Row>(
    store: RequestsStore,
    replica: Arc<Mutex<Replica<R>>>,
    copy: watch::Sender<Snapshot<R>>,
) {
    let mut follower = Follower {
        replica,
        copy,
        changed: VecDeque::new(),
        overdue: 0,
        next_comparison: None,
        next_read: Instant::now(),
        is_loaded: false,
        reported: FailureLog::default(),
    };
    let mut session = store.session();
    while session.client().await.is_some() {
        let watch = |client: Client| async move {
            let mode = AddWatchMode::PersistentRecursive;
            client.watch(R::DIRECTORY, mode).await
        };
        match store.access().read(watch).await {
            Ok(watcher) => drop(follower.follow_session(watcher).await),
            Err(failure) => follower.failed(&unread(failure)),
        }
        sleep(RETRY_PAUSE).await;
    }
}

/// The end of the session of a watch.
struct SessionEnded;

struct Follower<R> {
    replica: Arc<Mutex<Replica<R>>>,
    copy: watch::Sender<Snapshot<R>>,
    /// The shards to read, each once, the oldest change first.
    changed: VecDeque<u8>,
    /// The number of those that have waited since the last comparison. The copy is current once they are read.
    overdue: usize,
    /// The time at which all znodes are compared; `None` without a connection.
    next_comparison: Option<Instant>,
    /// The earliest time of the next round.
    next_read: Instant,
    /// True after the first load.
    is_loaded: bool,
    reported: FailureLog,
}

impl<R: Row> Follower<R> {
    async fn follow_session(
        &mut self,
        mut watcher: PersistentWatcher,
    ) -> Result<Infallible, SessionEnded> {
        self.next_comparison = Some(Instant::now());
        loop {
            self.wait_for_work(&mut watcher).await?;
            match self.catch_up().await {
                Ok(()) => self.reported.clear(),
                Err(error) => {
                    self.failed(&error);
                    self.next_read = Instant::now() + RETRY_PAUSE;
                    self.next_comparison = Some(self.next_read);
                }
            }
        }
    }

    /// Collects events until a round is due.
    async fn wait_for_work(&mut self, watcher: &mut PersistentWatcher) -> Result<(), SessionEnded> {
        loop {
            let due = self
                .next_comparison
                .map(|at| match self.changed.is_empty() {
                    true => at.max(self.next_read),
                    false => self.next_read,
                });
            let event = match due {
                // A timer would add a millisecond.
                Some(due) if due <= Instant::now() => watcher.changed().now_or_never(),
                Some(due) => timeout_at(due, watcher.changed()).await.ok(),
                None => Some(watcher.changed().await),
            };
            let Some(event) = event else { return Ok(()) };
            if event.event_type == EventType::Session {
                // Events are lost while there is no connection.
                let is_connected = event.session_state == SessionState::SyncConnected;
                self.next_comparison = is_connected.then(Instant::now);
                self.set_current(false);
                if event.session_state.is_terminated() {
                    return Err(SessionEnded);
                }
            } else if event.path == R::DIRECTORY {
                self.next_comparison = Some(Instant::now());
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
        let replica = Arc::clone(&self.replica);
        let mut replica = replica.lock().await;
        let start = Instant::now();
        if self.next_comparison.is_some_and(|at| at <= start) {
            for index in replica.compare().await? {
                self.note(index);
            }
            self.overdue = self.changed.len();
            self.next_comparison = Some(start + COMPARISON_PERIOD);
        } else {
            replica.open().await?;
        }
        let count = self.changed.len().min(SHARDS_PER_ROUND);
        let indexes = Vec::from_iter(self.changed.drain(..count));
        let bytes = replica.read(&indexes).await?;
        if self.is_loaded {
            self.next_read = start + Duration::from_secs_f64(bytes as f64 / MAX_BYTES_PER_SECOND);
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
        self.set_current(false);
        if self.reported.is_new(error.to_string()) {
            tracing::warn!(path = R::DIRECTORY, %error, "cannot read a table; its last rows stay in force");
        }
    }
}
