//! The end of a trial that nobody confirms.
//!
//! Every node counts down. The leader acts first, and the others if it has not, so a trial also ends in
//! a fleet without a leader.

use std::{sync::Arc, time::Duration};

use tokio::{sync::watch, time::timeout};
use weir_coord_core::{
    revision::trial_of,
    trial::{Countdown, Trial, TrialAction},
};
use weir_model::{Nanos, PolicyVersion};

use super::{RequestsRevisions, RequestsState};
use crate::zookeeper::{
    Revisions, SavedTrial,
    policy::{PolicyError, Publication},
};

/// Time between two looks at the countdown.
const POLL_PERIOD: Duration = Duration::from_millis(100);
/// Time by which the leader acts before the other nodes.
const LEADER_HEAD_START_NS: u64 = 1_000_000_000;

impl RequestsRevisions<'_> {
    /// Counts down each trial in `trials`, and publishes the countdown, until their sender is dropped.
    pub async fn end_trials(
        self,
        mut trials: watch::Receiver<Option<Arc<SavedTrial>>>,
        shown: &watch::Sender<Option<Countdown>>,
        clock: fn() -> Nanos,
    ) {
        // A trial from this host's disk may be over.
        if trials.changed().await.is_err() {
            return;
        }
        let mut countdown = None;
        loop {
            let trial = trials.borrow_and_update().as_ref().map(|saved| saved.trial);
            countdown = trial.map(|trial| Countdown::read(trial, countdown, clock()));
            shown.send_replace(countdown);
            let is_leader = self.store.leader_term.borrow().is_some();
            let delay_ns = if is_leader { 0 } else { LEADER_HEAD_START_NS };
            let now = Nanos(clock().0.saturating_sub(delay_ns));
            let done = match countdown.as_mut().and_then(|countdown| countdown.poll(now)) {
                Some(TrialAction::RollBack(version)) => self.expire(version).await,
                Some(TrialAction::Note(trial)) => self.note(trial).await,
                None => Ok(()),
            };
            // Usually another node was faster. Otherwise the countdown repeats the action.
            if let Err(error) = done {
                tracing::debug!(%error, "could not update the trial of a requests document");
            }
            let changed = match countdown {
                Some(_) => timeout(POLL_PERIOD, trials.changed())
                    .await
                    .unwrap_or(Ok(())),
                None => trials.changed().await,
            };
            if changed.is_err() {
                return;
            }
        }
    }

    /// Puts the version before a trial in force again, unless that trial is over.
    async fn expire(self, version: PolicyVersion) -> Result<(), PolicyError> {
        let running = |state: RequestsState| trial_of(state.trial, Some(version));
        let fallback = running(self.record().await?)?.fallback;
        let publication =
            Publication::rollback(self.text(fallback).await?, fallback, version, None);
        // A confirmation may come between.
        let is_unconfirmed = |state| running(state).map(drop);
        let restored = self.publish_if(&publication, is_unconfirmed).await?;
        tracing::warn!(%version, %fallback, %restored, "requests document rolled back: not confirmed in time");
        Ok(())
    }

    /// Stores the remaining time, for nodes that start later.
    async fn note(self, trial: Trial) -> Result<(), PolicyError> {
        let mut state = self.record().await?;
        if trial_of(state.trial, Some(trial.version))?.left_ms > trial.left_ms {
            state.trial = Some(trial);
            self.replace(state).await?;
        }
        Ok(())
    }
}
