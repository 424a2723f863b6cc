//! The age of this host's copies, and reads that are at least as new.
//!
//! A change that was based on an older state would replace the newer one on all hosts.

use std::sync::{Arc, Mutex, PoisonError};

use tokio::time::{Instant, sleep};
use weir_model::PolicyVersion;
use zookeeper_client::Client;

use super::{
    handle::{PATIENCE, Store},
    znode_state::ZnodeState,
};
use crate::zookeeper::{
    link::RETRY_PAUSE,
    path,
    policy::{PolicyError, fleet_missing, unread},
};

/// The states that this host has.
#[derive(Clone, Copy, Debug)]
pub(in crate::zookeeper) struct Known {
    pub(super) document: PolicyVersion,
    pub(super) keys: ZnodeState,
    pub(super) experiments: ZnodeState,
}

/// The [`Known`] of one node, which its mirrors update.
#[derive(Clone, Debug)]
pub(in crate::zookeeper) struct Copies(Arc<Mutex<Known>>);

impl Default for Copies {
    fn default() -> Self {
        Self(Arc::new(Mutex::new(Known {
            document: PolicyVersion(0),
            keys: ZnodeState::MISSING,
            experiments: ZnodeState::MISSING,
        })))
    }
}

impl Copies {
    pub(in crate::zookeeper) fn with<T>(&self, action: impl FnOnce(&mut Known) -> T) -> T {
        action(&mut self.0.lock().unwrap_or_else(PoisonError::into_inner))
    }
}

impl Store {
    /// Repeats a read, for at most [`PATIENCE`], until the fleet's znodes exist and the result is not behind this
    /// host's copy. `subject` names the data for the error.
    pub(super) async fn caught_up<T, F>(
        &self,
        subject: &str,
        read: impl Fn() -> F,
        is_behind: impl Fn(&T, Known) -> bool,
    ) -> Result<T, PolicyError>
    where
        F: Future<Output = Result<T, PolicyError>>,
    {
        let deadline = Instant::now() + PATIENCE;
        loop {
            let known = self.copies.with(|known| *known);
            let (has_fleet, found) = tokio::try_join!(self.has_fleet(), read())?;
            if has_fleet && !is_behind(&found, known) {
                return Ok(found);
            }
            if Instant::now() >= deadline {
                return Err(match has_fleet {
                    true => being_recovered(subject),
                    false => fleet_missing(),
                });
            }
            sleep(RETRY_PAUSE).await;
        }
    }

    /// Returns an error unless the fleet's znodes exist. Nothing may be stored again before that, since a root
    /// with children is not initialised.
    pub(super) async fn require_fleet(&self) -> Result<(), PolicyError> {
        self.has_fleet()
            .await?
            .then_some(())
            .ok_or_else(fleet_missing)
    }

    pub(super) async fn has_fleet(&self) -> Result<bool, PolicyError> {
        let read = |client: Client| async move { client.check_stat(path::TERM).await };
        let term = self.access().read_latest(read).await.map_err(unread)?;
        Ok(term.is_some())
    }
}

/// Returns the error for data that ZooKeeper lacks for the moment.
pub(super) fn being_recovered(subject: &str) -> PolicyError {
    PolicyError::Refused(format!(
        "it has lost {subject}, which the nodes are storing again"
    ))
}
