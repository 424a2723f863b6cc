//! Policy changes on a host alone. No ZooKeeper stores versions there, so the host keeps the previous policy
//! during a trial, also across a restart, and returns to it if nobody confirms the new one.

use std::time::Duration;

use tonic::Status;
use tracing::{error, warn};
use weir_coord::zookeeper::{NO_LIMITS, PolicyError, Publication};
use weir_coord_core::trial::{Countdown, Trial, TrialAction};
use weir_model::{Nanos, PolicyVersion, time::millis};
use weir_proto::admin::v1;

use super::{Daemon, apply::change_list, state_file::LocalTrial};
use crate::rpc::versions::policy_status;

const NOT_SAVED: &str =
    "the change could not be saved, so nothing was changed; see the daemon's log";

impl Daemon {
    /// Continues a trial that was running when the daemon ended, with the time that was left.
    pub(super) fn resume_trial(&mut self) {
        let in_force = self.enforcement.policy_version();
        let remembered = self.enforcement.saved_trial();
        let waiting = remembered.filter(|own| own.trial.version == in_force);
        self.local_trial = waiting.map(|own| Countdown::read(own.trial, None, self.clock.steady()));
    }

    pub(super) fn apply_local(
        &mut self,
        publication: &Publication,
    ) -> Result<PolicyVersion, Status> {
        if let Some(waiting) = &self.local_trial {
            return Err(policy_status(&PolicyError::OnTrial(waiting.version())));
        }
        let version = publication.expected.next();
        if let Some(within) = publication.trial {
            self.begin_trial(version, within)?;
        }
        let done = self.activate_local(version, &publication.document);
        if done.is_err() {
            self.end_trial()?;
        }
        done.map(|()| version)
    }

    /// Saves the previous policy before anything is changed.
    fn begin_trial(&mut self, version: PolicyVersion, within: Duration) -> Result<(), Status> {
        let before = self.enforcement.saved_policy();
        let (fallback, document) = before.unwrap_or((PolicyVersion(0), NO_LIMITS.to_owned()));
        let trial = Trial {
            version,
            fallback,
            left_ms: millis(within),
        };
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

    fn activate_local(&mut self, version: PolicyVersion, document: &str) -> Result<(), Status> {
        if let Some(next) = self.enforcement.parse(version, document) {
            self.enforcement.set_policy(next);
        }
        let is_in_force = self.enforcement.policy_version() == version;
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
        let waiting = self.local_trial.map(|waiting| waiting.version());
        let waiting = waiting.filter(|waiting| version.is_none_or(|version| version == *waiting));
        let waiting = waiting.ok_or_else(|| policy_status(&PolicyError::NoTrial))?;
        self.end_trial()?;
        Ok(waiting)
    }

    /// Returns to the policy before the trial.
    pub(super) fn roll_back_local(
        &mut self,
        version: Option<PolicyVersion>,
    ) -> Result<v1::ApplyReply, Status> {
        let remembered = self.enforcement.saved_trial();
        let waiting = remembered.filter(|_| self.local_trial.is_some());
        let asked =
            waiting.filter(|own| version.is_none_or(|version| version == own.trial.fallback));
        let LocalTrial { document, .. } = asked.ok_or_else(|| {
            Status::failed_precondition(
                "a standalone node keeps only the revision before the one on trial; to return to another one, \
                 apply its file",
            )
        })?;
        let policy = self.enforcement.scope().parse(&document);
        let policy = policy
            .map_err(|_| Status::failed_precondition("the previous policy is no longer valid"))?;
        let changes = change_list(self.view().policy(), &policy);
        let version = self.enforcement.policy_version().next();
        self.activate_local(version, &document)?;
        self.end_trial()?;
        Ok(v1::ApplyReply {
            version: version.0,
            changes,
            warnings: Vec::new(),
        })
    }

    /// Counts the time of the trial.
    pub(super) fn poll_trial(&mut self, now: Nanos) {
        let Some(due) = self.local_trial.as_mut().and_then(|trial| trial.poll(now)) else {
            return;
        };
        match due {
            TrialAction::RollBack(version) => {
                warn!(%version, "the revision was not confirmed in time; returning to the previous one");
                if let Err(status) = self.roll_back_local(None) {
                    error!(
                        error = status.message(),
                        "could not return to the previous policy; will retry"
                    );
                }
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
