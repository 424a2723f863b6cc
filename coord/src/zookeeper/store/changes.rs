//! Notice of the changes of one znode, over all connections and sessions.

use std::time::Duration;

use futures::future::select_all;
use tokio::time::sleep;
use zookeeper_client::{Client, Error, OneshotWatcher};

use super::handle::{Store, if_present};
use crate::zookeeper::link::SharedSession;
use crate::zookeeper::outcome::{FailureLog, explain};

/// The pause after a failed read.
const RETRY_PAUSE: Duration = Duration::from_millis(500);

/// The part of a znode that is watched, besides its existence.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Part {
    Data,
    DataAndChildren,
}

/// Tells a reader when to read a znode again.
pub(super) struct Changes {
    session: SharedSession,
    path: &'static str,
    part: Part,
    watchers: Vec<OneshotWatcher>,
    reported: FailureLog,
}

impl Changes {
    pub(super) fn new(store: &Store, path: &'static str, part: Part) -> Self {
        Self {
            session: store.session(),
            path,
            part,
            watchers: Vec::new(),
            reported: FailureLog::default(),
        }
    }

    /// Waits until the znode may have changed since the last call. The next watch is set before it
    /// returns, so a read that follows misses nothing. Returns false once the shell has ended.
    pub(super) async fn next(&mut self) -> bool {
        if !self.watchers.is_empty() {
            let changes = self
                .watchers
                .drain(..)
                .map(|watcher| Box::pin(watcher.changed()));
            self.reported.clear();
            tokio::select! {
                _ = select_all(changes) => {}
                () = self.session.changed() => {}
            }
        }
        while let Some(client) = self.session.client().await {
            let watched = tokio::select! {
                watched = watch(client, self.path, self.part) => watched,
                () = self.session.changed() => continue,
            };
            match watched {
                Ok(watchers) => {
                    self.watchers = watchers;
                    return true;
                }
                Err(error) => self.failed(explain(&error)).await,
            }
        }
        false
    }

    /// Reports a failed read and pauses. The next call of [`Self::next`] does not wait for a change.
    pub(super) async fn failed(&mut self, reason: String) {
        if self.reported.is_new(reason.clone()) {
            tracing::warn!(
                path = self.path,
                reason,
                "cannot read a znode; its last content stays in force"
            );
        }
        self.watchers.clear();
        sleep(RETRY_PAUSE).await;
    }
}

async fn watch(client: Client, path: &str, part: Part) -> Result<Vec<OneshotWatcher>, Error> {
    let data = client.check_and_watch_stat(path);
    if part == Part::Data {
        return Ok(vec![data.await?.1]);
    }
    let (data, children) = tokio::join!(data, client.list_and_watch_children(path));
    let children = if_present(children)?.map(|(_, watcher)| watcher);
    Ok(children.into_iter().chain([data?.1]).collect())
}
