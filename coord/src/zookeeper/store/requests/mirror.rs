//! This host's copy of the document in force.

use std::sync::Arc;

use tokio::sync::watch;
use weir_coord_core::trial::Trial;
use weir_model::PolicyVersion;

use super::{RequestsRevisions, RequestsState, StoredRequests};
use crate::zookeeper::store::{
    changes::{Changes, Part},
    copies::being_recovered,
};
use crate::zookeeper::{
    SavedTrial,
    origin::Origin,
    path,
    policy::{PolicyError, json},
    restore::predecessor,
};

/// The least time of a trial that is stored again. The host that does so may have missed the confirmation, and the
/// others need a moment to store that too. Hosts that have kept running end the trial at its original time.
const MIN_RECOVERED_TRIAL_MS: u64 = 15_000;

impl RequestsRevisions<'_> {
    /// Keeps `document` and `trial` equal to ZooKeeper's, until the shell ends. Both may begin with
    /// the copy from this host's disk. `document` stays `None` while the fleet has none. `trial` gets a value after each read.
    pub async fn mirror(
        self,
        document: &watch::Sender<Option<Arc<StoredRequests>>>,
        trial: &watch::Sender<Option<Arc<SavedTrial>>>,
    ) {
        let mut changes = Changes::new(self.store, path::REQUESTS, Part::Data);
        // The version that was in force without a trial at the last read.
        let mut confirmed = None;
        let note = |copy: &StoredRequests| {
            self.store
                .copies
                .with(|known| known.document = copy.version)
        };
        document.borrow().as_deref().inspect(|saved| note(saved));
        while changes.next().await {
            let known = document.borrow().clone();
            let known_trial = trial.borrow().clone();
            let followed =
                self.follow_document(known.as_deref(), known_trial.as_deref(), confirmed);
            match followed.await {
                Ok((found, found_trial)) => {
                    confirmed = found_trial.is_none().then_some(found.version);
                    let is_first = known.is_none() && found.version > PolicyVersion(0);
                    if is_first || known.is_some_and(|known| *known != found) {
                        note(&found);
                        document.send_replace(Some(Arc::new(found)));
                    }
                    trial.send_replace(found_trial.map(Arc::new));
                }
                Err(error) => changes.failed(error.to_string()).await,
            }
        }
    }

    /// Returns the document in force, and its trial.
    ///
    /// After a restore from a backup ZooKeeper has an older document. Then `known` is stored again, unless an
    /// operator has applied a document since: that has a smaller number, but a later time. ZooKeeper may also have
    /// the trial of the `confirmed` version, which then ends again.
    async fn follow_document(
        self,
        known: Option<&StoredRequests>,
        known_trial: Option<&SavedTrial>,
        confirmed: Option<PolicyVersion>,
    ) -> Result<(StoredRequests, Option<SavedTrial>), PolicyError> {
        let mut state = self.stored_state().await?;
        let found = self.document(state.version).await?;
        let is_lost = |known: &&StoredRequests| {
            found.version < known.version && found.stored_at_ms <= known.stored_at_ms
        };
        if let Some(known) = known.filter(is_lost) {
            let trial = known_trial.filter(|trial| trial.restores(known.version));
            self.store_again(state, known, trial).await?;
            return Ok((known.clone(), trial.cloned()));
        }
        let is_confirmed = confirmed == Some(state.version) && known == Some(&found);
        if is_confirmed && state.trial.take().is_some() && !self.replace(state).await? {
            return Err(being_recovered("a confirmation"));
        }
        let Some(trial) = state.trial else {
            return Ok((found, None));
        };
        let fallback_text = match self.document(trial.fallback).await {
            Ok(fallback) => (trial.fallback > PolicyVersion(0)).then_some(fallback.text),
            Err(PolicyError::NoSuchVersion(_)) => None,
            Err(error) => return Err(error),
        };
        let trial = SavedTrial {
            trial,
            fallback_text,
        };
        Ok((found, Some(trial)))
    }

    /// Puts a lost document in force again, with its trial and the document that this rolls back to.
    async fn store_again(
        self,
        mut state: RequestsState,
        lost: &StoredRequests,
        trial: Option<&SavedTrial>,
    ) -> Result<(), PolicyError> {
        self.store.require_fleet().await?;
        let (version, found) = (lost.version, state.version);
        tracing::warn!(%version, %found, "ZooKeeper lost the requests document; storing it again");
        if let Some(saved) = trial
            && let Some(text) = &saved.fallback_text
        {
            // Two documents may be too large for one transaction. Either znode may exist already.
            self.store.put(path::REQUESTS, &json(&state), None).await?;
            let origin = Origin::recovered(None);
            self.create_version(saved.trial.fallback, text, &origin, |_| Ok(()))
                .await?;
            state = self.stored_state().await?;
        }
        let trial = trial.map(|saved| Trial {
            left_ms: saved.trial.left_ms.max(MIN_RECOVERED_TRIAL_MS),
            ..saved.trial
        });
        let origin = Origin::recovered(Some(lost.stored_at_ms));
        let is_unchanged = state.version == found;
        state.version = predecessor(found, version);
        let is_stored = is_unchanged
            && self
                .add_version(state, version, &lost.text, &origin, trial)
                .await?;
        is_stored
            .then_some(())
            .ok_or_else(|| being_recovered("the requests file"))
    }
}
