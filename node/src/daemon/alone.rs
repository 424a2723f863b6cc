//! Policy changes on a host alone. No ZooKeeper stores versions there, so the host keeps the previous policy
//! during a trial, also across a restart, and returns to it if nobody confirms the new one.

use std::time::Duration;

use tokio::sync::oneshot::{self, error::TryRecvError};
use tonic::Status;
use tracing::{error, warn};
use weir_coord::zookeeper::{NO_LIMITS, PolicyError, Publication};
use weir_coord_core::{
    revision::{DocumentState, trial_of},
    trial::{Countdown, Trial, TrialAction},
};
use weir_model::{Nanos, PolicyDocument, PolicyVersion, time::millis};
use weir_proto::admin::v1;

use super::{
    Daemon,
    apply::{ReplySender, change_list},
    lists::listed_paths,
    state_file::LocalTrial,
};
use crate::rpc::{Reply, versions::policy_status};

const NOT_SAVED: &str =
    "the change could not be saved, so nothing was changed; see the daemon's log";

/// A change that comes into force once its lists are checked and built.
pub(super) struct LocalChange {
    next: PolicyDocument,
    /// The result of the check of the lists, until it has arrived.
    check: Option<oneshot::Receiver<Result<(), Status>>>,
    kind: ChangeKind,
    reply: v1::ApplyReply,
    reply_to: ReplySender,
}

#[derive(Clone, Copy)]
enum ChangeKind {
    /// A new file, with the time of its trial if it has one.
    Apply(Option<Duration>),
    /// The end of a trial.
    RollBack,
}

impl Daemon {
    /// Continues a trial that was running when the daemon ended, with the time that was left.
    pub(super) fn resume_trial(&mut self) {
        let in_force = self.enforcement.policy_version();
        let remembered = self.enforcement.saved_trial();
        let waiting = remembered.filter(|own| own.trial.version == in_force);
        self.local_trial = waiting.map(|own| Countdown::read(own.trial, None, self.clock.steady()));
    }

    /// Returns the state of the limits. The revision before is known only during a trial.
    fn local_state(&self) -> DocumentState {
        let trial = self.local_trial.map(|countdown| countdown.trial());
        DocumentState {
            version: self.enforcement.policy_version(),
            before: trial.map_or(PolicyVersion(0), |trial| trial.fallback),
            trial,
            next: None,
        }
    }

    /// Puts a file in force, and replies then.
    pub(super) fn apply_local(
        &mut self,
        publication: Publication,
        reply: v1::ApplyReply,
        reply_to: ReplySender,
    ) {
        let checked = self
            .local_state()
            .check_publication(publication.expected, false);
        let next = checked
            .map_err(|error| policy_status(&error.into()))
            .and_then(|()| self.next_local_policy(&publication.document));
        let next = match next {
            Ok(next) => next,
            Err(status) => return drop(reply_to.send(Reply::Refused(status))),
        };
        let has_lists = listed_paths(&next.policy).next().is_some();
        let check = has_lists.then(|| {
            let checked = self.list_check().run(next.policy.clone());
            let (sender, result) = oneshot::channel();
            tokio::spawn(async move { sender.send(checked.await) });
            result
        });
        self.local_change = Some(LocalChange {
            next,
            check,
            kind: ChangeKind::Apply(publication.trial),
            reply,
            reply_to,
        });
        self.poll_local_change();
    }

    /// Returns a document as the next version, unless another change is under way.
    fn next_local_policy(&self, document: &str) -> Result<PolicyDocument, Status> {
        let version = self.enforcement.policy_version().next();
        if self.local_change.is_some() {
            return Err(Status::failed_precondition(format!(
                "revision {version} is coming into force: wait until its lists are loaded"
            )));
        }
        let next = self.enforcement.parse(version, document);
        next.ok_or_else(|| Status::failed_precondition("the policy is no longer valid"))
    }

    /// Completes the change that is under way, if its lists are ready. Call it in each tick.
    pub(super) fn poll_local_change(&mut self) {
        let Some(mut change) = self.local_change.take() else {
            return;
        };
        let done = match self.is_ready(&mut change) {
            Ok(false) => {
                self.local_change = Some(change);
                return;
            }
            Ok(true) => self.complete(&change.next, change.kind),
            Err(status) => Err(status),
        };
        if let (Err(status), ChangeKind::RollBack) = (&done, change.kind) {
            error!(
                error = status.message(),
                "could not return to the previous policy"
            );
        }
        let _ = change.reply_to.send(match done {
            Ok(()) => Reply::Complete(v1::ApplyReply {
                version: change.next.version.0,
                ..change.reply
            }),
            Err(status) => Reply::Refused(status),
        });
    }

    fn is_ready(&mut self, change: &mut LocalChange) -> Result<bool, Status> {
        match change.check.as_mut().map(oneshot::Receiver::try_recv) {
            None => {}
            Some(Ok(checked)) => checked?,
            Some(Err(TryRecvError::Empty)) => return Ok(false),
            Some(Err(TryRecvError::Closed)) => {
                return Err(Status::internal("the check of the lists has failed"));
            }
        }
        change.check = None;
        self.enforcement
            .stage_policy(&change.next)
            .map_err(|reason| {
                Status::failed_precondition(format!(
                    "this host cannot enforce this policy: {reason}"
                ))
            })
    }

    fn complete(&mut self, next: &PolicyDocument, kind: ChangeKind) -> Result<(), Status> {
        match kind {
            ChangeKind::Apply(trial) => {
                if let Some(within) = trial {
                    self.begin_trial(next.version, within)?;
                }
                let done = self.activate_local(next);
                if done.is_err() {
                    self.end_trial()?;
                }
                done
            }
            ChangeKind::RollBack => {
                self.activate_local(next)?;
                self.end_trial()
            }
        }
    }

    /// Saves the previous policy before anything is changed.
    fn begin_trial(&mut self, version: PolicyVersion, within: Duration) -> Result<(), Status> {
        let before = self.enforcement.saved_policy();
        let (fallback, document) = before.unwrap_or((PolicyVersion(0), NO_LIMITS.to_owned()));
        let trial = Trial::begin(version, fallback, within);
        self.enforcement
            .save_trial(Some(LocalTrial { trial, document }))
            .map_err(|_| Status::failed_precondition(NOT_SAVED))?;
        self.local_trial = Some(Countdown::read(trial, None, self.clock.steady()));
        Ok(())
    }

    fn end_trial(&mut self) -> Result<(), Status> {
        self.enforcement
            .save_trial(None)
            .map_err(|_| Status::failed_precondition(NOT_SAVED))?;
        self.local_trial = None;
        Ok(())
    }

    fn activate_local(&mut self, next: &PolicyDocument) -> Result<(), Status> {
        self.enforcement.set_policy(next.clone());
        let is_in_force = self.enforcement.policy_version() == next.version;
        self.update_embedded_leader();
        if is_in_force {
            return Ok(());
        }
        self.enforcement.drop_failed_policy();
        Err(Status::failed_precondition(
            "this host cannot enforce or save this policy; see the daemon's log",
        ))
    }

    /// Confirms the policy that is on trial.
    pub(super) fn confirm_local(
        &mut self,
        version: Option<PolicyVersion>,
    ) -> Result<PolicyVersion, Status> {
        // A change during a trial is its rollback.
        let running = self
            .local_state()
            .trial
            .filter(|_| self.local_change.is_none());
        let trial = trial_of(running, version).map_err(|error| policy_status(&error.into()))?;
        self.end_trial()?;
        Ok(trial.version)
    }

    /// Returns to the policy before the trial, and replies then.
    pub(super) fn roll_back_local(
        &mut self,
        version: Option<PolicyVersion>,
        reply_to: ReplySender,
    ) {
        let next = match self.local_fallback(version) {
            Ok(next) => next,
            Err(status) => return drop(reply_to.send(Reply::Refused(status))),
        };
        self.local_change = Some(LocalChange {
            reply: v1::ApplyReply {
                changes: change_list(self.view().policy(), &next.policy),
                ..v1::ApplyReply::default()
            },
            next,
            check: None,
            kind: ChangeKind::RollBack,
            reply_to,
        });
        self.poll_local_change();
    }

    /// Returns the policy before the trial as the next version.
    fn local_fallback(&self, version: Option<PolicyVersion>) -> Result<PolicyDocument, Status> {
        let rollback = self.local_state().rollback(version);
        let is_kept = rollback.is_ok_and(|rollback| rollback.is_cancellation);
        let asked = self.enforcement.saved_trial().filter(|_| is_kept);
        let LocalTrial { document, .. } = asked.ok_or_else(|| {
            Status::failed_precondition(
                "a standalone node keeps only the revision before the one on trial; to return to another one, \
                 apply its file",
            )
        })?;
        self.next_local_policy(&document)
    }

    /// Counts the time of the trial.
    pub(super) fn poll_trial(&mut self, now: Nanos) {
        let Some(due) = self.local_trial.as_mut().and_then(|trial| trial.poll(now)) else {
            return;
        };
        match due {
            TrialAction::RollBack(_) if self.local_change.is_some() => {}
            TrialAction::RollBack(version) => {
                warn!(%version, "the revision was not confirmed in time; returning to the previous one");
                // A failure is logged, and the countdown repeats the action.
                self.roll_back_local(None, oneshot::channel().0);
            }
            TrialAction::Note(trial) => {
                let noted = self.enforcement.saved_trial();
                let noted = noted.map(|own| LocalTrial { trial, ..own });
                // If this save fails, a restart continues from an earlier one, which only makes the trial
                // longer.
                let _ = self.enforcement.save_trial(noted);
                self.local_trial = Some(Countdown::read(trial, self.local_trial, now));
            }
        }
    }
}
