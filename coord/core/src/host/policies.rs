//! The policies of a host: the active one, and the one that a leader can activate.
//!
//! The kernel has room for two policies. The next one is prepared beside the active one. After a change the
//! previous one stays prepared, for a leader that has not read the new one. A policy is saved before it is
//! active: after a restart without ZooKeeper, the host would otherwise activate the previous one, whose
//! unleased share of a strict keyed limit has no expiry that would limit the damage.

use weir_model::{Nanos, PolicyDocument, PolicyVersion};

use super::{
    interface::{Host, Preparation},
    limits::HostLimits,
    rollout::{OtherPolicy, RETRY_PAUSE},
};

impl HostLimits {
    /// Returns a policy that this host has received, if it still knows it.
    #[must_use]
    pub fn document(&self, version: PolicyVersion) -> Option<&PolicyDocument> {
        self.rollout.document(version)
    }

    /// Handles the active policy that ZooKeeper reports. If it is older than the one enforced here, it is only
    /// prepared: the leader has activated the newer one, but not recorded it yet.
    pub fn follow_policy(&mut self, reported: PolicyDocument, host: &mut impl Host, now: Nanos) {
        if reported.version < self.policy_version() {
            self.prepare_policy(reported, host);
        } else {
            self.set_policy(reported, host, now);
        }
    }

    /// Prepares a policy, so that a leader can activate it at any time.
    pub fn prepare_policy(&mut self, next: PolicyDocument, host: &mut impl Host) {
        self.rollout.postponed = None;
        match host.prepare(&next) {
            Preparation::Done => {
                if let Some(follower) = &mut self.follower {
                    follower.prepare_policy(next.version);
                }
                self.rollout.other = Some(OtherPolicy {
                    document: next,
                    is_save_failed: false,
                });
            }
            Preparation::Postponed => self.rollout.postponed = Some(next),
            Preparation::Refused => {}
        }
    }

    /// Retries what could not be saved or prepared. Call it about once a second.
    pub fn retry_preparation(&mut self, host: &mut impl Host) {
        if let Some(other) = &mut self.rollout.other {
            other.is_save_failed = false;
        }
        let active = self.policy_version();
        let prepared = self.rollout.prepared().map(|known| known.version);
        if let Some(next) = self.rollout.postponed.take()
            && next.version != active
            && prepared < Some(next.version)
        {
            self.prepare_policy(next, host);
        }
    }

    /// Activates the prepared policy, on a leader's request.
    pub(super) fn activate_prepared(
        &mut self,
        version: PolicyVersion,
        host: &mut impl Host,
        now: Nanos,
    ) {
        let is_asked = |other: &mut OtherPolicy| other.document.version == version;
        let Some(mut next) = self.rollout.other.take_if(is_asked) else {
            return;
        };
        if next.is_save_failed || !host.save_policy(&next.document) {
            next.is_save_failed = true;
            self.rollout.other = Some(next);
            return;
        }
        let former = self.policy().cloned();
        if !self.activate(&next.document, host, now) {
            return host.restore_saved_policy();
        }
        // ZooKeeper may have asked for an older version before the leader activated this one.
        self.rollout
            .failed
            .take_if(|(failed, _)| failed.version <= version);
        let held = self.held(host);
        if let Some(follower) = &mut self.follower {
            follower.enforced(version, held, now);
        }
        self.keep_former(former);
    }

    /// Activates another policy. If that fails, the active one stays, and [`Self::retry_policy`] tries again.
    pub fn set_policy(&mut self, next: PolicyDocument, host: &mut impl Host, now: Nanos) {
        self.rollout.failed = None;
        if next.version == self.policy_version() {
            return;
        }
        let former = self.policy().cloned();
        let is_saved = host.save_policy(&next);
        if is_saved && self.activate(&next, host, now) {
            self.reset_follower(host);
            return self.keep_former(former);
        }
        if is_saved {
            host.restore_saved_policy();
        }
        self.rollout.failed = Some((next, now + RETRY_PAUSE));
    }

    /// Drops the failed policy: the operator was told that it failed, so it must not become active later.
    pub fn drop_failed_policy(&mut self) {
        self.rollout.failed = None;
    }

    /// Retries a failed policy once its pause is over. Returns true if it is active now.
    pub fn retry_policy(&mut self, host: &mut impl Host, now: Nanos) -> bool {
        let Some((failed, _)) = self.rollout.failed.take_if(|(_, at)| *at <= now) else {
            return false;
        };
        let version = failed.version;
        self.set_policy(failed, host, now);
        self.policy_version() == version
    }

    /// Keeps the former policy prepared, unless a newer one is.
    fn keep_former(&mut self, former: Option<PolicyDocument>) {
        let version = self.policy_version();
        match self.rollout.prepared() {
            Some(next) if next.version > version => {
                if let Some(follower) = &mut self.follower {
                    follower.prepare_policy(next.version);
                }
            }
            _ => {
                self.rollout.other = former.map(|document| OtherPolicy {
                    document,
                    is_save_failed: false,
                });
            }
        }
    }

    /// Activates a policy in the kernel, with the leases and floors that remain valid.
    pub(super) fn activate(
        &mut self,
        next: &PolicyDocument,
        host: &mut impl Host,
        now: Nanos,
    ) -> bool {
        let carried = self.carried_shares(&next.policy, host, now);
        let first = self.first_grants(next, &carried, host, now);
        if !host.activate(next, &first) {
            return false;
        }
        self.unfilled = self.limits_to_fill(next);
        let hot = host.hot_keys().into_iter();
        self.requested_hot_keys = Some(
            hot.filter(|key| next.policy.hot_limit(key).is_some())
                .collect(),
        );
        self.set_hot_keys(host);
        self.rollout.active = Some(next.clone());
        self.follow_kept_limits(carried, now);
        // Restore the floors first. They are derived from what the buckets hold as soon as anything is
        // installed, and new buckets hold nothing.
        if self.is_member {
            self.ensure_floors(host, now);
        }
        self.are_hot_floors_lowered = false;
        self.lower_hot_floors(host, now);
        self.sync_kept_shares(host, now);
        true
    }
}
