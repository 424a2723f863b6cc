//! The daemon of a host alone: its own leader, and the changes of its policy.
//!
//! No ZooKeeper stores versions there, so the host keeps the previous policy during a trial, also across a restart, and
//! returns to it if nobody confirms the new one.

use std::time::Duration;

use tokio::sync::oneshot::{self, error::TryRecvError};
use tonic::Status;
use tracing::{error, warn};
use weir_coord::{
    embedded::{EMBEDDED_TERM, Embedded},
    zookeeper::{NO_LIMITS, Publication},
};
use weir_coord_core::{
    leader::{Input, Leader},
    revision::{DocumentState, trial_of},
    timing::Timing,
    trial::{Countdown, Trial, TrialAction},
};
use weir_model::{Incarnation, Nanos, NodeId, Policy, PolicyDocument, PolicyVersion};
use weir_proto::admin::v1;

use super::{
    Enforcement, NodeInfo,
    apply::{ReplySender, change_list},
    lists::{ListCheck, listed_paths},
    state_file::LocalTrial,
};
use crate::rpc::{Reply, versions::policy_status};

/// A host alone needs only one incarnation: its leader ends with the daemon.
const INCARNATION: Incarnation = Incarnation(1);

const NOT_SAVED: &str =
    "the change could not be saved, so nothing was changed; see the daemon's log";

/// The state that only the daemon of a host alone has.
pub(crate) struct AloneMode {
    node: NodeId,
    name: String,
    timing: Timing,
    /// The leader, once there is a policy.
    pub(super) embedded: Option<Embedded>,
    pub(super) trial: Option<Countdown>,
    change: Option<Change>,
}

/// A change that comes into force once its lists are checked and built.
struct Change {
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

impl Change {
    fn is_ready(&mut self, enforcement: &mut Enforcement) -> Result<bool, Status> {
        match self.check.as_mut().map(oneshot::Receiver::try_recv) {
            None => {}
            Some(Ok(checked)) => checked?,
            Some(Err(TryRecvError::Empty)) => return Ok(false),
            Some(Err(TryRecvError::Closed)) => {
                return Err(Status::internal("the check of the lists has failed"));
            }
        }
        self.check = None;
        enforcement.stage_policy(&self.next).map_err(|reason| {
            Status::failed_precondition(format!("this host cannot enforce this policy: {reason}"))
        })
    }
}

impl AloneMode {
    pub(crate) fn new(node_info: &NodeInfo) -> Self {
        Self {
            node: node_info.node,
            name: node_info.name.clone(),
            timing: node_info.timing,
            embedded: None,
            trial: None,
            change: None,
        }
    }

    /// Makes the host the only member of its leader's term.
    pub(super) fn start(&mut self, enforcement: &mut Enforcement, now: Nanos) {
        enforcement.start_alone(INCARNATION, EMBEDDED_TERM);
        self.resume_trial(enforcement, now);
    }

    pub(super) fn leader(&self) -> Option<&Leader> {
        self.embedded.as_ref().map(Embedded::leader)
    }

    /// Passes the enforced policy to the leader, which begins with the first one.
    pub(super) fn set_policy(&mut self, active: &PolicyDocument, now: Nanos) {
        let (version, policy) = (active.version, active.policy.clone());
        match &mut self.embedded {
            Some(embedded) => embedded.handle(Input::Policy(version, policy), now),
            None => {
                let first = (version, policy);
                self.embedded = Some(Embedded::new(
                    self.node,
                    &self.name,
                    first,
                    self.timing,
                    now,
                ));
            }
        }
    }

    /// Continues with a trial and with a change. Call it in each tick. `has_new_policy` is true if a policy that had
    /// failed is in force now.
    pub(super) fn follow(
        &mut self,
        has_new_policy: bool,
        enforcement: &mut Enforcement,
        now: Nanos,
    ) {
        if has_new_policy && let Some(active) = enforcement.policy() {
            self.set_policy(active, now);
            if self.trial.is_none() {
                self.resume_trial(enforcement, now);
            }
        }
        self.poll_trial(enforcement, now);
        self.poll_change(enforcement, now);
    }

    /// Puts a file in force, and replies then.
    pub(super) fn apply(
        &mut self,
        publication: Publication,
        lists: ListCheck,
        reply: v1::ApplyReply,
        reply_to: ReplySender,
        enforcement: &mut Enforcement,
        now: Nanos,
    ) {
        let state = self.state(enforcement);
        let next = (state.check_publication(publication.expected, false))
            .map_err(|error| policy_status(&error.into()))
            .and_then(|()| self.next_policy(&publication.document, enforcement));
        let next = match next {
            Ok(next) => next,
            Err(status) => return drop(reply_to.send(Reply::Refused(status))),
        };
        let has_lists = listed_paths(&next.policy).next().is_some();
        let check = has_lists.then(|| {
            let checked = lists.run(next.policy.clone());
            let (sender, result) = oneshot::channel();
            tokio::spawn(async move { sender.send(checked.await) });
            result
        });
        self.change = Some(Change {
            next,
            check,
            kind: ChangeKind::Apply(publication.trial),
            reply,
            reply_to,
        });
        self.poll_change(enforcement, now);
    }

    /// Confirms the policy that is on trial.
    pub(super) fn confirm(
        &mut self,
        version: Option<PolicyVersion>,
        enforcement: &mut Enforcement,
    ) -> Result<PolicyVersion, Status> {
        // A change during a trial is its rollback.
        let running = self.state(enforcement).trial;
        let running = running.filter(|_| self.change.is_none());
        let trial = trial_of(running, version).map_err(|error| policy_status(&error.into()))?;
        self.end_trial(enforcement)?;
        Ok(trial.version)
    }

    /// Returns to the policy before the trial, and replies then.
    pub(super) fn roll_back(
        &mut self,
        version: Option<PolicyVersion>,
        reply_to: ReplySender,
        enforcement: &mut Enforcement,
        now: Nanos,
    ) {
        let next = match self.fallback(version, enforcement) {
            Ok(next) => next,
            Err(status) => return drop(reply_to.send(Reply::Refused(status))),
        };
        let none = Policy::default();
        let before = enforcement.policy().map_or(&none, |active| &active.policy);
        self.change = Some(Change {
            reply: v1::ApplyReply {
                changes: change_list(before, &next.policy),
                ..v1::ApplyReply::default()
            },
            next,
            check: None,
            kind: ChangeKind::RollBack,
            reply_to,
        });
        self.poll_change(enforcement, now);
    }

    /// Returns the state of the limits. The revision before is known only during a trial.
    fn state(&self, enforcement: &Enforcement) -> DocumentState {
        let trial = self.trial.map(|countdown| countdown.trial());
        DocumentState {
            version: enforcement.policy_version(),
            before: trial.map_or(PolicyVersion(0), |trial| trial.fallback),
            trial,
            next: None,
        }
    }

    /// Returns the policy before the trial as the next version.
    fn fallback(
        &self,
        version: Option<PolicyVersion>,
        enforcement: &Enforcement,
    ) -> Result<PolicyDocument, Status> {
        let rollback = self.state(enforcement).rollback(version);
        let is_kept = rollback.is_ok_and(|rollback| rollback.is_cancellation);
        let kept = enforcement.saved_trial().filter(|_| is_kept);
        let LocalTrial { document, .. } = kept.ok_or_else(|| {
            Status::failed_precondition(
                "a standalone node keeps only the revision before the one on trial; to return to another one, \
                 apply its file",
            )
        })?;
        self.next_policy(&document, enforcement)
    }

    /// Returns a document as the next version, unless another change is under way.
    fn next_policy(
        &self,
        document: &str,
        enforcement: &Enforcement,
    ) -> Result<PolicyDocument, Status> {
        let version = enforcement.policy_version().next();
        if self.change.is_some() {
            return Err(Status::failed_precondition(format!(
                "revision {version} is coming into force: wait until its lists are loaded"
            )));
        }
        let next = enforcement.parse(version, document);
        next.ok_or_else(|| Status::failed_precondition("the policy is no longer valid"))
    }

    /// Completes the change that is under way, if its lists are ready.
    fn poll_change(&mut self, enforcement: &mut Enforcement, now: Nanos) {
        let Some(mut change) = self.change.take() else {
            return;
        };
        let done = match change.is_ready(enforcement) {
            Ok(false) => {
                self.change = Some(change);
                return;
            }
            Ok(true) => self.complete(&change, enforcement, now),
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

    fn complete(
        &mut self,
        change: &Change,
        enforcement: &mut Enforcement,
        now: Nanos,
    ) -> Result<(), Status> {
        if let ChangeKind::Apply(Some(within)) = change.kind {
            self.begin_trial(change.next.version, within, enforcement, now)?;
        }
        let activated = self.activate(&change.next, enforcement, now);
        if let (ChangeKind::Apply(_), Err(_)) | (ChangeKind::RollBack, Ok(())) =
            (change.kind, &activated)
        {
            self.end_trial(enforcement)?;
        }
        activated
    }

    fn activate(
        &mut self,
        next: &PolicyDocument,
        enforcement: &mut Enforcement,
        now: Nanos,
    ) -> Result<(), Status> {
        enforcement.set_policy(next.clone());
        if let Some(active) = enforcement.policy() {
            self.set_policy(active, now);
        }
        if enforcement.policy_version() == next.version {
            return Ok(());
        }
        enforcement.drop_failed_policy();
        Err(Status::failed_precondition(
            "this host cannot enforce or save this policy; see the daemon's log",
        ))
    }

    /// Saves the previous policy before anything is changed.
    fn begin_trial(
        &mut self,
        version: PolicyVersion,
        within: Duration,
        enforcement: &mut Enforcement,
        now: Nanos,
    ) -> Result<(), Status> {
        let before = enforcement.saved_policy();
        let (fallback, document) = before.unwrap_or((PolicyVersion(0), NO_LIMITS.to_owned()));
        let trial = Trial::begin(version, fallback, within);
        enforcement
            .save_trial(Some(LocalTrial { trial, document }))
            .map_err(|_| Status::failed_precondition(NOT_SAVED))?;
        self.trial = Some(Countdown::read(trial, None, now));
        Ok(())
    }

    /// Continues a trial that was running when the daemon ended, with the time that was left.
    fn resume_trial(&mut self, enforcement: &Enforcement, now: Nanos) {
        let in_force = enforcement.policy_version();
        let remembered = enforcement.saved_trial();
        let waiting = remembered.filter(|own| own.trial.version == in_force);
        self.trial = waiting.map(|own| Countdown::read(own.trial, None, now));
    }

    /// Counts the time of the trial.
    fn poll_trial(&mut self, enforcement: &mut Enforcement, now: Nanos) {
        let Some(due) = self.trial.as_mut().and_then(|trial| trial.poll(now)) else {
            return;
        };
        match due {
            TrialAction::RollBack(_) if self.change.is_some() => {}
            TrialAction::RollBack(version) => {
                warn!(%version, "the revision was not confirmed in time; returning to the previous one");
                // A failure is logged, and the countdown repeats the action.
                self.roll_back(None, oneshot::channel().0, enforcement, now);
            }
            TrialAction::Note(trial) => {
                let noted = enforcement.saved_trial();
                let noted = noted.map(|own| LocalTrial { trial, ..own });
                // If this save fails, a restart continues from an earlier one, which only makes the trial
                // longer.
                let _ = enforcement.save_trial(noted);
                self.trial = Some(Countdown::read(trial, self.trial, now));
            }
        }
    }

    fn end_trial(&mut self, enforcement: &mut Enforcement) -> Result<(), Status> {
        enforcement
            .save_trial(None)
            .map_err(|_| Status::failed_precondition(NOT_SAVED))?;
        self.trial = None;
        Ok(())
    }
}
