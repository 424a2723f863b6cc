//! Reads that are the same for the packet limits and for the requests file.

use tokio::sync::watch;
use weir_coord_core::revision::DocumentState;
use weir_model::PolicyVersion;

use super::{
    changes::{Changes, Part},
    handle::{MAX_ATTEMPTS, Store, contended},
    requests::StoredRequests,
};
use crate::zookeeper::{
    active_policy::ActivePolicy,
    origin::Origin,
    path,
    policy::{self, NO_LIMITS, PolicyError, unread},
};

/// One of a fleet's two documents.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DocumentKind {
    /// The limits on packets.
    Limits,
    /// The requests file.
    Requests,
}

/// The two documents in force.
#[derive(Clone)]
pub struct InForce {
    /// The version of the limits.
    pub limits_version: PolicyVersion,
    /// Their stored text. It contains the arms of experiments, with their secret seeds.
    pub limits: String,
    /// The version of the limits that waits to be confirmed.
    pub limits_on_trial: Option<PolicyVersion>,
    /// True if a later version of the limits is stored, and about to become active.
    pub has_next_limits: bool,
    /// The requests document.
    pub requests: StoredRequests,
}

/// Reads that are the same for both documents of a fleet.
#[derive(Clone, Copy, Debug)]
pub struct Documents<'s> {
    pub(in crate::zookeeper) store: &'s Store,
}

impl Store {
    /// Returns the access to both documents.
    #[must_use]
    pub const fn documents(&self) -> Documents<'_> {
        Documents { store: self }
    }
}

impl Documents<'_> {
    /// Returns the state of a document, after all earlier writes.
    ///
    /// # Errors
    ///
    /// If it cannot be read.
    pub async fn state_of(self, kind: DocumentKind) -> Result<DocumentState, PolicyError> {
        if kind == DocumentKind::Requests {
            return Ok(self.store.requests().record().await?.state());
        }
        let mut access = self.store.access();
        for _ in 0..MAX_ATTEMPTS {
            let (active, _) = policy::current(&mut access).await?;
            let trial = policy::trial(&mut access).await?;
            // The trial has a znode of its own.
            if policy::current(&mut access).await?.0 == active {
                return Ok(active.with_trial(trial.map(|(trial, _)| trial)));
            }
        }
        Err(contended())
    }

    /// Returns the record of the packet limits in force, after all earlier writes.
    ///
    /// # Errors
    ///
    /// If it cannot be read.
    pub async fn active_limits(self) -> Result<ActivePolicy, PolicyError> {
        Ok(policy::current(&mut self.store.access()).await?.0)
    }

    /// Returns the stored text and the origin of a version.
    ///
    /// # Errors
    ///
    /// [`PolicyError::NoSuchVersion`], or another error if it cannot be read.
    pub async fn version_of(
        self,
        kind: DocumentKind,
        version: PolicyVersion,
    ) -> Result<(String, Origin), PolicyError> {
        let directory = match kind {
            _ if version == PolicyVersion(0) => {
                return Ok((NO_LIMITS.to_owned(), Origin::default()));
            }
            DocumentKind::Limits => path::POLICY,
            DocumentKind::Requests => path::REQUESTS,
        };
        let mut access = self.store.access();
        let (text, _) = policy::document(&mut access, directory, version).await?;
        let read = |client| async move { policy::origin(&client, directory, version).await };
        Ok((text, access.read(read).await.map_err(unread)?))
    }

    /// Returns notice of the changes of a document's state, until the result is dropped or the shell ends.
    #[must_use]
    pub fn changes_of(self, kind: DocumentKind) -> watch::Receiver<()> {
        let mut changes = match kind {
            DocumentKind::Limits => {
                Changes::new(self.store, path::POLICY_CURRENT, Part::DataAndChildren)
            }
            DocumentKind::Requests => Changes::new(self.store, path::REQUESTS, Part::Data),
        };
        let (sender, notices) = watch::channel(());
        tokio::spawn(async move {
            let notify = async {
                while changes.next().await {
                    sender.send_replace(());
                }
            };
            tokio::select! {
                () = notify => {}
                () = sender.closed() => {}
            }
        });
        notices
    }

    /// Returns both documents in force, after all earlier writes.
    ///
    /// # Errors
    ///
    /// If they cannot be read.
    pub async fn in_force(self) -> Result<InForce, PolicyError> {
        let active = self.active_limits().await?;
        let limits_version = active.version;
        let (limits, _) =
            policy::document(&mut self.store.access(), path::POLICY, limits_version).await?;
        let trial = policy::trial(&mut self.store.access()).await?;
        Ok(InForce {
            limits_version,
            limits,
            limits_on_trial: trial.map(|(trial, _)| trial.version),
            has_next_limits: active.next.is_some(),
            requests: self
                .store
                .requests()
                .document(self.store.requests().record().await?.version)
                .await?,
        })
    }
}
