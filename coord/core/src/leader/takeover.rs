//! Rule 6, *take-over*, from the write of `term` on.
//!
//! A new leader asks the voters of every set that may have committed anything since the last term
//! that certainly did. A voter that promises rejects every older term from then on. So once a
//! majority of a set has promised, no leader that relies on that set can commit. At least one voter
//! of every majority that ever committed is among those that promised, and it returns the register
//! for which it voted. So the register with the highest (term, generation) covers every lease that
//! may still be held. The leader adopts it. Nodes that have not answered keep the amounts in the
//! register until W after that moment, when the last lease of an older term has ended.
//!
//! Voters that an operator marked as powered off count as if they had promised, but their registers
//! are lost. If the promises without them are no majority, the leader waits for W from the moment
//! since which no older leader can commit. All older leases have ended then, and no register is
//! needed.
//!
//! Traffic continues meanwhile: nodes spend their grants, and the first proposal of the new term
//! lets them keep those, unless they rest on a loan (rule 29).
//!
//! Without the register, a new leader gives away budget that nodes of its predecessor still spend.
//! Without the former voter sets, a term whose leader failed before it committed hides the voters
//! that store the register. If W were counted from the write of `term`, commits that the old leader
//! makes until it is fenced would be left out.

use alloc::{collections::BTreeSet, vec::Vec};
use core::time::Duration;

use weir_model::{
    Nanos, NodeId,
    message::{CampaignRequest, Promise, ProposalId, ToNode},
};

use super::state::{Command, Leader, StepDown, coordinated};
use crate::{
    record::{Register, TermRecord},
    rules::{Mutation, Rules},
    timing::{Timing, lease_expiry_wait_for},
    voters::has_majority_in_each,
};

/// The state of a campaign for promises, until the term may begin.
#[derive(Clone, Debug, Hash)]
pub(crate) struct Campaign {
    pub(crate) sets: Vec<Vec<NodeId>>,
    /// The longest lease of any earlier leader.
    pub(crate) lease: Duration,
    /// The same, or its longest loan to another region.
    pub(crate) lease_or_loan: Duration,
    pub(crate) promised: BTreeSet<NodeId>,
    /// Voters that an operator marked as powered off. They will never vote again, and their
    /// registers are lost.
    pub(crate) powered_off: BTreeSet<NodeId>,
    /// The time at which the last required voter promised. No older leader has committed anything
    /// since.
    agreed: Option<Nanos>,
    pub(crate) latest: Option<Register>,
    pub(crate) since: Nanos,
}

impl Campaign {
    pub(crate) fn new(record: TermRecord, rules: Rules, now: Nanos) -> Self {
        let mut sets = record.voter_sets();
        if rules.breaks(Mutation::FormerVotersForgotten) {
            let newest = sets.len().saturating_sub(1);
            sets.drain(..newest);
        }
        Self {
            sets,
            lease: record.lease,
            lease_or_loan: record.lease_or_loan(),
            promised: BTreeSet::new(),
            powered_off: BTreeSet::new(),
            agreed: None,
            latest: None,
            since: now,
        }
    }

    /// Checks after a promise, or for a voter that is powered off, if all majorities are complete.
    pub(crate) fn check_majorities(&mut self, now: Nanos) {
        let agreeing: BTreeSet<NodeId> = self.promised.union(&self.powered_off).copied().collect();
        if self.agreed.is_none() && has_majority_in_each(&self.sets, &agreeing) {
            self.agreed = Some(now);
        }
    }

    /// Returns true if a majority of every set has promised, so all commits of those sets are
    /// known.
    pub(crate) fn is_promised(&self) -> bool {
        has_majority_in_each(&self.sets, &self.promised)
    }

    /// Returns true if all leases of older terms have ended: W has passed since the last moment at
    /// which an older leader could commit.
    pub(crate) fn is_over(&self, now: Nanos, timing: Timing) -> bool {
        let agreed = self.agreed;
        agreed.is_some_and(|agreed| now - agreed >= timing.abstention(self.lease_or_loan))
    }

    /// Returns true if no older leader can commit, and all its leases are known or have ended.
    pub(crate) fn is_fenced(&self, now: Nanos, timing: Timing) -> bool {
        self.is_promised() || self.is_over(now, timing)
    }

    /// Returns true if the node belongs to a voter set. Promises of other nodes are ignored, since
    /// their registers could hide grants.
    pub(crate) fn has_voter(&self, node: NodeId) -> bool {
        self.sets.iter().any(|set| set.contains(&node))
    }

    pub(crate) fn is_asked(&self, node: NodeId) -> bool {
        self.has_voter(node) && !self.promised.contains(&node)
    }
}

pub(crate) fn position(record: &Register) -> ProposalId {
    ProposalId {
        term: record.term,
        generation: record.generation,
    }
}

impl Leader {
    /// Returns true while promises for this term are missing.
    pub const fn is_campaigning(&self) -> bool {
        self.campaign.is_some()
    }

    /// Asks a voter for its promise if it is missing.
    pub(super) fn request_promise(&mut self, to: NodeId) {
        let is_asked = |campaign: &Campaign| campaign.is_asked(to);
        if self.campaign.as_ref().is_some_and(is_asked) {
            self.send_campaign_request(to);
        }
    }

    fn send_campaign_request(&mut self, to: NodeId) {
        let message = ToNode::CampaignRequest(CampaignRequest {
            term: self.term,
            leader: self.node,
        });
        self.commands.push_back(Command::Send { to, message });
    }

    pub(super) fn continue_campaign(&mut self, now: Nanos) {
        let Some(campaign) = &self.campaign else {
            return;
        };
        let asked = now - campaign.since;
        let does_not_ask =
            self.rules.breaks(Mutation::LearnByWaiting) && asked >= self.timing.lease_expiry_wait();
        if does_not_ask || self.rules.breaks(Mutation::TrustSession) {
            return self.begin(now);
        }
        self.begin_if_promised(now);
        let Some(campaign) = &self.campaign else {
            return;
        };
        if asked > self.timing.campaign_timeout(campaign.lease_or_loan) {
            return self.step_down(StepDown::Idle);
        }
        let voters: BTreeSet<NodeId> = campaign.sets.iter().flatten().copied().collect();
        // Voters that have promised are asked too. Without messages they would suspect this leader,
        // and a take-over that has to wait for one voter would be superseded again and again.
        for voter in voters {
            self.send_campaign_request(voter);
        }
    }

    pub(super) fn promised(&mut self, promise: Promise, now: Nanos) {
        let Some(campaign) = &mut self.campaign else {
            return;
        };
        if promise.term != self.term || promise.abstains || !campaign.has_voter(promise.node) {
            return;
        }
        campaign.promised.insert(promise.node);
        campaign.check_majorities(now);
        self.voters
            .record_timestamp(promise.node, promise.timestamp, self.timing, now);
        if let Some(table) = &promise.partitions
            && !self.rules.breaks(Mutation::TableUnread)
        {
            self.partitions.adopt(table);
        }
        if let Some(register) = promise.register {
            let is_newer = campaign
                .latest
                .as_ref()
                .is_none_or(|latest| position(latest) < position(&register));
            if is_newer {
                campaign.latest = Some(register);
            }
        }
        self.begin_if_promised(now);
    }

    fn begin_if_promised(&mut self, now: Nanos) {
        if let Some(campaign) = &self.campaign
            && campaign.is_fenced(now, self.timing)
            && !self.rules.breaks(Mutation::LearnByWaiting)
        {
            self.begin(now);
        }
    }

    /// Counts a voter that is powered off as if it had promised: it does not vote for older terms
    /// either.
    pub(super) fn exclude_powered_off_voter(&mut self, node: NodeId, now: Nanos) {
        if let Some(campaign) = &mut self.campaign
            && campaign.powered_off.insert(node)
        {
            campaign.check_majorities(now);
        }
    }

    /// Starts the term, since no older leader can commit.
    fn begin(&mut self, now: Nanos) {
        let Some(campaign) = self.campaign.take() else {
            return;
        };
        let lease = campaign.lease.max(self.timing.lease);
        self.partitions.begin(lease, now);
        self.begin_memberships(now);
        let is_unread = self.rules.breaks(Mutation::EnvelopeUnread)
            || self.rules.breaks(Mutation::LearnByWaiting)
            || self.rules.breaks(Mutation::TrustSession);
        let is_over = !campaign.is_promised() && campaign.is_over(now, self.timing);
        if let Some(record) = campaign.latest.filter(|_| !is_unread) {
            let from = if self.rules.breaks(Mutation::WaitFromTerm) {
                campaign.since
            } else {
                now
            };
            if is_over {
                // The record may be older than the lost registers. All leases in it have ended too.
                self.policies.adopted = self.policies.adopted.max(record.policy);
            } else {
                self.adopt(&record, lease, from);
            }
        }
        self.proposals.productive_at = now;
        self.count_former_limits();
        self.learn_hot_keys(now);
        self.debts
            .assume_largest_debt(coordinated(&self.policies.active), now);
        self.activate(now);
        self.advance(now);
    }

    /// Adopts the amounts that an older leader may have granted until `now`. No host has had a longer lease than
    /// `longest_lease`.
    fn adopt(&mut self, record: &Register, longest_lease: Duration, now: Nanos) {
        let record = &*self.adopt_loans(record, longest_lease, now);
        let lease = record.lease.max(self.timing.lease);
        let end = now + lease_expiry_wait_for(lease);
        self.ledger.adopt(record, end);
        // The roster was read after the term was taken. A node that is missing from it was removed
        // and has no floors, even if the leader that removed it failed before it updated the
        // register.
        for node in &record.nodes {
            if !self.roster.members.contains_key(&node.node) {
                self.ledger.forget_floors(node.node);
            }
        }
        self.inherited = Some((lease, end));
        self.policies.adopted = self.policies.adopted.max(record.policy);
    }
}
