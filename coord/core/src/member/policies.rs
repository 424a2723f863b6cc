//! The fleet's policies according to ZooKeeper: the active one, the next one, and a change on trial.

use core::time::Duration;

use weir_model::{Nanos, Policy, PolicyVersion};

use super::interface::Request;
use crate::trial::{Countdown, Trial, TrialAction};

/// See the [module](self).
#[derive(Debug, Default)]
pub(super) struct Policies {
    active: (PolicyVersion, Policy),
    /// The policy that this host saved before a restart, while ZooKeeper has nothing as new. ZooKeeper may have
    /// lost it, and then a leader on this host stores it again.
    saved: Option<(PolicyVersion, Policy)>,
    /// The version that ZooKeeper names now, which goes back if it loses data; `None` until it was read.
    recorded: Option<PolicyVersion>,
    next: Option<(PolicyVersion, Policy)>,
    trial: Option<Countdown>,
    /// The latest version whose trial has ended. An older copy of ZooKeeper may still have that trial.
    ended_trial: Option<PolicyVersion>,
    /// Time of the last change of `active` or `trial`.
    changed_at: Nanos,
}

impl Policies {
    pub(super) fn active(&self) -> &(PolicyVersion, Policy) {
        self.saved.as_ref().unwrap_or(&self.active)
    }

    pub(super) const fn recorded(&self) -> Option<PolicyVersion> {
        self.recorded
    }

    pub(super) const fn set_recorded(&mut self, version: PolicyVersion) {
        self.recorded = Some(version);
    }

    pub(super) fn set_saved(&mut self, version: PolicyVersion, policy: Policy) {
        self.saved = Some((version, policy));
    }

    pub(super) fn drop_saved(&mut self) {
        self.saved = None;
    }

    pub(super) const fn next(&self) -> Option<&(PolicyVersion, Policy)> {
        self.next.as_ref()
    }

    pub(super) const fn trial(&self) -> Option<&Countdown> {
        self.trial.as_ref()
    }

    pub(super) fn set_active(&mut self, version: PolicyVersion, policy: Policy, now: Nanos) {
        if version != self.active().0 {
            self.changed_at = now;
        }
        self.active = (version, policy);
        self.saved.take_if(|(saved, _)| *saved <= version);
        self.next.take_if(|(next, _)| *next <= version);
    }

    /// Returns false if the policy is not newer than the active one.
    pub(super) fn set_next(&mut self, version: PolicyVersion, policy: Policy) -> bool {
        let is_newer = version > self.active.0;
        if is_newer {
            self.saved.take_if(|(saved, _)| *saved <= version);
            self.next = Some((version, policy));
        }
        is_newer
    }

    pub(super) fn set_trial(&mut self, trial: Option<Trial>, now: Nanos) {
        self.changed_at = now;
        if trial.is_none() {
            self.ended_trial = self.trial.map(|one| one.version()).or(self.ended_trial);
        }
        let trial = trial.map(|trial| match self.is_confirmed(trial.version) {
            true => Trial {
                left_ms: 0,
                ..trial
            },
            false => trial,
        });
        self.trial = trial.map(|trial| Countdown::read(trial, self.trial, now));
    }

    /// A rollback is another version, so a version that outlives its trial was confirmed.
    fn is_confirmed(&self, version: PolicyVersion) -> bool {
        self.ended_trial == Some(version) && self.active.0 == version && self.next.is_none()
    }

    /// Returns the request that is due for the trial.
    pub(super) fn poll_trial(&mut self, now: Nanos) -> Option<Request> {
        Some(match self.trial.as_mut()?.poll(now)? {
            TrialAction::RollBack(version) if self.is_confirmed(version) => {
                Request::Confirm(version)
            }
            TrialAction::RollBack(version) => Request::RollBack(version),
            TrialAction::Note(trial) => Request::NoteTrial(trial),
        })
    }

    /// Returns true if no member may be admitted now.
    ///
    /// The next policy, or the one that an unconfirmed change rolls back to, may allow fewer members than there
    /// are, and could then not begin before some of them leave. ZooKeeper reports trials and policies in separate
    /// events, so admission also pauses for `pause` after each of them.
    pub(super) fn pause_admission(&self, members: usize, pause: Duration, now: Nanos) -> bool {
        let is_full = |(_, next): &(_, Policy)| {
            usize::try_from(next.fleet.max_members).is_ok_and(|places| members >= places)
        };
        let has_changed = now - self.changed_at < pause;
        self.trial.is_some() || self.next.as_ref().is_some_and(is_full) || has_changed
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_confirmed_change_stays_if_an_older_copy_still_has_its_trial() {
        let (version, now) = (PolicyVersion(2), Nanos::ZERO);
        let trial = Some(Trial {
            version,
            fallback: PolicyVersion(1),
            left_ms: 0,
        });
        let mut policies = Policies::default();
        policies.set_active(version, Policy::default(), now);
        policies.set_trial(trial, now);
        assert_eq!(policies.poll_trial(now), Some(Request::RollBack(version)));
        policies.set_trial(None, now);
        policies.set_trial(trial, now);
        assert_eq!(policies.poll_trial(now), Some(Request::Confirm(version)));
    }
}
