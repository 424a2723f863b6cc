//! Rule 21, *forget*: the leader removes a member whose membership lease has ended.
//!
//! With `forget_after`, a member's floors and unleased share end unless commits renew them. The roster records
//! the length of that lease, and no proposal carries a longer one:
//!
//! - A shorter lease is recorded after the member has acknowledged it. A longer one is proposed after it was
//!   recorded.
//! - So a new leader knows that the lease ends within the recorded time after older leaders were fenced.
//! - While a member is away, the leader records the rest of its lease from time to time. Otherwise each change
//!   of voters would begin the wait again.

use alloc::{collections::BTreeSet, vec::Vec};
use core::time::Duration;

use weir_model::{Nanos, NodeId};

use super::{member::MemberState, state::Leader};
use crate::{partitions::StrictSince, rules::Mutation, timing::lease_expiry_wait_for};

/// The rest of a lease is recorded at least this many times while a member is away.
const RECORDS_PER_ABSENCE: u32 = 8;
/// The silence, in leases, before the first such record. A restart of a daemon takes less.
const LEASES_BEFORE_RECORD: u32 = 3;

/// The future of a silent member in a fleet with `forget_after`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Absence {
    /// It is removed after this time.
    ForgottenIn(Duration),
    /// It stays, since it has not acknowledged `forget_after`, and may spend its floors for ever.
    Unacknowledged,
    /// It stays, since its removal would free the slot of a lock.
    KeepsLock,
    /// It stays, since no running gate has the counters of strict limits that may be in its files.
    HasCounters,
}

impl Leader {
    /// Sets the hosts that keep slots of locks; `None` while they are unknown, and nobody may be forgotten.
    pub fn set_lock_keepers(&mut self, keepers: Option<&BTreeSet<NodeId>>) {
        self.roster.lock_keepers = keepers.cloned();
    }

    /// Sets the time since which strict limits need their counters.
    pub const fn set_strict_since(&mut self, since: StrictSince) {
        self.roster.strict_since = since;
    }

    /// Returns true if a member is being removed because of its silence.
    #[must_use]
    pub fn is_forgetting(&self, node: NodeId) -> bool {
        let removal = self.roster.removals.get(&node);
        removal.is_some_and(|removal| removal.is_forgotten)
    }

    /// Returns `forget_after`. The lease of the fleet may have been raised since it was checked.
    fn forget_after(&self) -> Option<Duration> {
        let configured = self.policies.active.fleet.forget_after;
        configured.map(|silence| silence.max(self.timing.lease))
    }

    /// Counts the recorded leases from now on, since no older leader can renew them.
    pub(super) fn begin_memberships(&mut self, now: Nanos) {
        for member in self.roster.members.values_mut() {
            member.begin_membership(now);
        }
    }

    /// Returns the membership lease for a proposal, and counts it from the arrival of the proposal's anchor.
    pub(super) fn propose_membership(&mut self, node: NodeId, from: Nanos) -> Option<Duration> {
        let wanted = self.forget_after();
        let member = self.roster.members.get_mut(&node)?;
        let admission = self.roster.admissions.get(&node);
        let being_written = admission.and_then(|admission| admission.record.membership_lease);
        let bounds = [wanted, member.record.membership_lease, being_written];
        let lease = bounds.into_iter().flatten().min();
        member.membership_end = member.membership_end.max(MemberState::end_of(lease, from));
        lease
    }

    /// Removes the members whose leases have ended, and records the leases of the others.
    pub(super) fn watch_memberships(&mut self, now: Nanos) {
        if self.lacks_active_policy() {
            return;
        }
        let (mut forgotten, mut due) = (Vec::new(), Vec::new());
        for (&node, member) in &self.roster.members {
            if self.roster.removals.contains_key(&node) {
                continue;
            }
            let lease = self.due_membership(member, now);
            // A voter is replaced first, in a new term. It may be back by then.
            if self.is_forgettable(node, now) && !self.voters.contains(node) {
                forgotten.push(node);
            } else if lease != member.record.membership_lease {
                due.push((node, lease));
            }
        }
        for node in forgotten {
            self.roster.forget(node);
        }
        for (node, lease) in due {
            self.record_membership(node, lease);
        }
    }

    /// Returns the lease that the roster should record for a member.
    fn due_membership(&self, member: &MemberState, now: Nanos) -> Option<Duration> {
        let wanted = self.forget_after()?;
        let recorded = member.record.membership_lease;
        let Some(recorded) = recorded.filter(|recorded| *recorded <= wanted) else {
            let has_acknowledged = member
                .acknowledged
                .is_some_and(|(generation, _)| generation >= self.policies.since);
            return match has_acknowledged || self.rules.breaks(Mutation::ForgetUnacknowledged) {
                true => Some(wanted),
                false => recorded.map(|recorded| self.rest_to_record(member, recorded, now)),
            };
        };
        Some(match self.is_silent(member, now) {
            true => self.rest_to_record(member, recorded, now),
            false => wanted,
        })
    }

    /// Returns the rest of a lease if that is worth a write, otherwise the recorded value. The intervals double,
    /// so a term of any length loses at most half of its time.
    fn rest_to_record(&self, member: &MemberState, recorded: Duration, now: Nanos) -> Duration {
        // A member that returns gets this lease until the roster has a longer one.
        let rest = (member.membership_end - now).max(self.timing.lease);
        let longest_step = self.forget_after().unwrap_or_default() / RECORDS_PER_ABSENCE;
        let step = ((now - member.heard_at) / 2).max(self.timing.lease * LEASES_BEFORE_RECORD);
        let is_due = recorded.saturating_sub(rest) >= step.min(longest_step.max(self.timing.lease));
        match is_due || rest == self.timing.lease {
            true => rest.min(recorded),
            false => recorded,
        }
    }

    fn is_silent(&self, member: &MemberState, now: Nanos) -> bool {
        let last = member.last_report;
        last.is_none_or(|last| now - last.at > self.timing.max_report_age())
    }

    /// Returns true if a member can be removed without its acknowledgement.
    pub(super) fn is_forgettable(&self, node: NodeId, now: Nanos) -> bool {
        let has_ended = |member: &MemberState| {
            now >= member.membership_end || self.rules.breaks(Mutation::ForgetBeforeWait)
        };
        let member = self.roster.members.get(&node).filter(|one| has_ended(one));
        let absence = member.and_then(|member| self.absence(member, now));
        matches!(absence, Some(Absence::ForgottenIn(_))) && self.roster.lock_keepers.is_some()
    }

    /// Returns the future of a member; `None` if it reports, or if the fleet forgets nobody.
    pub(super) fn absence(&self, member: &MemberState, now: Nanos) -> Option<Absence> {
        self.forget_after()
            .filter(|_| self.is_silent(member, now))?;
        let node = member.record.node;
        let keepers = self.roster.lock_keepers.as_ref();
        Some(if member.record.membership_lease.is_none() {
            Absence::Unacknowledged
        } else if keepers.is_some_and(|keepers| keepers.contains(&node)) {
            Absence::KeepsLock
        } else if self
            .partitions
            .needs_files_of(node, self.roster.strict_since)
        {
            Absence::HasCounters
        } else {
            Absence::ForgottenIn(member.membership_end - now)
        })
    }
}

impl MemberState {
    /// Counts the recorded lease from now on.
    pub(crate) fn begin_membership(&mut self, now: Nanos) {
        self.heard_at = now;
        self.membership_end = Self::end_of(self.record.membership_lease, now);
    }

    /// Applies the lease that was just written to the roster.
    pub(super) fn follow_recorded_membership(&mut self, now: Nanos) {
        self.membership_end = match Self::end_of(self.record.membership_lease, now) {
            Nanos::NEVER => Nanos::NEVER,
            end => end.min(self.membership_end),
        };
    }

    fn end_of(lease: Option<Duration>, from: Nanos) -> Nanos {
        lease.map_or(Nanos::NEVER, |lease| from + lease_expiry_wait_for(lease))
    }
}
