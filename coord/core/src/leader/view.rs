//! The leader's state for display.

use alloc::vec::Vec;
use core::time::Duration;

use weir_model::{Amount, Limit, LimitId, Nanos, PolicyVersion, Scale, Term, message::ListReport};

use super::{
    forgetting::Absence,
    health::MemberHealth,
    member::{GrantView, MemberState},
    state::Leader,
};
use crate::{demand::Rates, record::MemberRecord};

impl Leader {
    /// Returns the current term.
    pub const fn term(&self) -> Term {
        self.term
    }

    /// Returns the active policy of this leader.
    pub const fn policy_version(&self) -> PolicyVersion {
        self.policies.version
    }

    /// Returns the limits whose envelopes add up to more than the budget (I4): none, except while a
    /// lowered budget is being collected.
    pub fn over_budget(&self) -> impl Iterator<Item = LimitId> {
        self.ledger.over_budget()
    }

    /// Returns the upper bound in the ledger for the amount of a limit that a node may be using.
    pub fn envelope(&self, node: weir_model::NodeId, limit: LimitId) -> Amount {
        self.ledger.envelope(node, limit)
    }

    /// Returns the units of [`Self::envelope`]; `None` for a limit that is not in the ledger.
    pub fn scale(&self, limit: LimitId) -> Option<Scale> {
        self.ledger.scale(limit)
    }

    /// Returns the latest committed generation; 0 if there is none.
    pub const fn committed(&self) -> weir_model::Generation {
        self.proposals.committed
    }

    /// Returns true if a majority of voters has recently followed this leader.
    pub fn is_committing(&self, now: Nanos) -> bool {
        let is_recent = now - self.proposals.productive_at <= self.timing.step_down_timeout();
        self.proposals.committed.0 > 0 && is_recent
    }

    /// Returns the state of every member.
    pub fn view(&self, now: Nanos) -> Vec<MemberView> {
        let is_listed = |member: &&MemberState| {
            let removal = self.roster.removals.get(&member.record.node);
            removal.is_none_or(|removal| !removal.is_unlisted)
        };
        let members = self.roster.members.values();
        members
            .filter(is_listed)
            .map(|member| MemberView {
                record: member.record.clone(),
                report_age: member.last_report.map(|last| now - last.at),
                policy: member.last_report.map(|last| last.policy),
                limits: self.shares(member, now),
                lists: member.lists.clone(),
                has_open_interface: member.has_open_interface,
                health: self.health_of(member, now),
                absence: self.absence(member, now),
            })
            .collect()
    }

    /// Counts the grants that a member without a response may hold as held, since it would keep them. Its reports lag
    /// behind, and leave out a grant that has grown and still suffices.
    pub(super) fn assume_unreported_grants(&mut self, now: Nanos) {
        let overdue = self.timing.member_timeout()..=self.timing.lease;
        for member in self.roster.members.values_mut() {
            if !overdue.contains(&member.condition.wait(now)) {
                continue;
            }
            let limits = self.policies.active.limits.iter();
            let kept = limits.filter(|limit| limit.is_kept());
            for slot in kept.filter_map(|limit| self.ledger.limit_slot(limit.id)) {
                let envelope = self.ledger.holding(member.slot, slot).envelope;
                let held = &mut member.count_mut(slot).held;
                held.amount = held.amount.max(envelope);
            }
        }
    }

    fn shares(&self, member: &MemberState, now: Nanos) -> Vec<ShareView> {
        if self.roster.without_interfaces.contains(&member.record.node) {
            return Vec::new();
        }
        let is_recent = member
            .last_report
            .is_some_and(|last| now - last.at <= self.timing.max_report_age());
        let share = |limit: &Limit| {
            let slot = self.ledger.limit_slot(limit.id);
            let holding = slot.map(|slot| self.ledger.holding(member.slot, slot));
            let holding = holding.unwrap_or_default();
            let count = slot
                .filter(|_| limit.is_leased())
                .and_then(|slot| member.count(slot))
                .or_else(|| member.other_counts.get(&limit.id));
            ShareView {
                limit: limit.id,
                granted: holding.latest.amount,
                envelope: holding.envelope,
                held: count.map(|count| count.held).unwrap_or_default(),
                rates: count
                    .filter(|_| is_recent)
                    .map(|count| count.meter.rates())
                    .unwrap_or_default(),
            }
        };
        self.policies.active.limits.iter().map(share).collect()
    }
}

/// One member in [`Leader::view`].
#[derive(Clone, Debug)]
pub struct MemberView {
    /// The member's record in the roster.
    pub record: MemberRecord,
    /// The time since its latest report; `None` if there was none in this term.
    pub report_age: Option<Duration>,
    /// The policy that it enforces.
    pub policy: Option<PolicyVersion>,
    /// The grant and the traffic of each limit; empty for a member without interfaces.
    pub limits: Vec<ShareView>,
    /// The state of the prefix lists on the member.
    pub lists: Vec<ListReport>,
    /// True if the member has reported an interface that should have limits, and has none.
    pub has_open_interface: bool,
    /// Its condition.
    pub health: MemberHealth,
    /// Its future, if it is silent in a fleet with `forget_after`.
    pub absence: Option<Absence>,
}

/// One limit of a [`MemberView`].
#[derive(Clone, Copy, Debug)]
pub struct ShareView {
    /// The limit.
    pub limit: LimitId,
    /// The latest proposed amount.
    pub granted: Amount,
    /// The upper bound for the amount that the member may hold.
    pub envelope: Amount,
    /// The grant in the kernel, from the member's latest report. With `keep`, a silent member's may be a later one.
    pub held: GrantView,
    /// The measured traffic.
    pub rates: Rates,
}
