//! A leader: its inputs, its commands, and the parts between which it passes them.

use alloc::{
    collections::{BTreeMap, VecDeque},
    vec::Vec,
};
use core::time::Duration;

use weir_model::{
    Generation, LimitId, Nanos, NodeId, Policy, PolicyVersion, Term,
    message::{Ack, Commit, FromNode, ProposalId, Refuse, Report, Shared, ToNode},
    partition::{Table, Version},
};

use super::{
    debts::Debts,
    health::Comparison,
    hot_keys::HotKeys,
    loans::Loans,
    member::{LastReport, MemberState, is_superseded},
    period::Period,
    planner::Planner,
    policies::Policies,
    proposals::Proposals,
    roster::Roster,
    takeover::Campaign,
    turns::Turns,
    voter_change::VoterChange,
    voters::Voters,
};
use crate::{
    ledger::Ledger,
    partitions::Partitions,
    record::{MemberRecord, PolicyRecord, StoreOutcome, TermRecord},
    rules::Rules,
    slots::Cached,
    timing::Timing,
};

/// Maximum number of plans in a tick for changed demand, since a proposal goes to every node.
pub(super) const PLANS_PER_TICK: u32 = 5;
/// The largest fleet in which changed demand is planned at once; a larger one waits for the tick.
pub(super) const MAX_MEMBERS_PLANNED_AT_ONCE: usize = 250;

/// An input from the shell to the leader.
#[derive(Clone, Debug)]
pub enum Input {
    /// A message from a node.
    FromNode(FromNode),
    /// The end of a tick, with the processor time that the leader's thread has used since the previous one.
    Tick(Duration),
    /// A non-member's request to join.
    Join(MemberRecord),
    /// The result of a [`Command::Admit`].
    Admitted {
        /// The admitted node.
        node: NodeId,
        /// The result.
        outcome: StoreOutcome,
    },
    /// The result of a [`Command::Remove`].
    Removed {
        /// The removed node.
        node: NodeId,
        /// The result. A node that was not in the roster counts as removed.
        outcome: StoreOutcome,
    },
    /// The roster, after each change.
    Members(Vec<MemberRecord>),
    /// A request to drain a member, or to give it a share again. A drained member keeps its floors only.
    Drain {
        /// The member.
        node: NodeId,
        /// True to drain it.
        is_drained: bool,
    },
    /// A request to remove a member from the fleet, which gives back its floors too.
    Remove {
        /// The member.
        node: NodeId,
        /// True if an operator declared that the host is powered off: its acknowledgement is not needed.
        is_powered_off: bool,
    },
    /// The next policy, to be activated once nodes have prepared it.
    Prepare(PolicyVersion, Policy),
    /// The active policy in ZooKeeper.
    Policy(PolicyVersion, Policy),
    /// The record of the active policy in ZooKeeper, after each change.
    Recorded(PolicyRecord),
}

/// A command from the leader to its shell.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Command {
    /// Send a message on the node's stream; drop it if there is none.
    Send {
        /// The receiver.
        to: NodeId,
        /// The message.
        message: ToNode,
    },
    /// Write a member to the roster under the fence, and answer with [`Input::Admitted`].
    Admit(MemberRecord),
    /// Delete a member from the roster under the fence, and answer with [`Input::Removed`].
    Remove(NodeId),
    /// Record under the fence that this policy is active and how many members [fit](PolicyRecord::places),
    /// unless the stored record has a newer version or a larger number. The leader repeats the command until
    /// [`Input::Policy`] and [`Input::Recorded`] confirm it.
    Activate(PolicyVersion, u32),
    /// Drop the [`former`](TermRecord::former) voters from `term`, if it is unchanged: this term has committed.
    Activated,
    /// Start a new term with these voters. The current term continues until then.
    ChangeVoters(Vec<NodeId>),
    /// Write the committed partition table under the fence, for a leader whose voters have all restarted.
    StorePartitions(Shared<Table>),
    /// Stop leading.
    StepDown(StepDown),
}

/// The reason why a leader steps down.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum StepDown {
    /// A node has promised this newer term.
    Refused(Term),
    /// A conditional write was rejected: another leader has taken over the term.
    Fenced,
    /// For too long there was no commit, or no majority of promises.
    Idle,
    /// Most members respond late, so the link of this host may be bad. The leader can go on if it must.
    Isolated,
}

/// The initial data of a term.
#[derive(Clone, Debug)]
pub struct TermStart {
    /// The new leader.
    pub node: NodeId,
    /// The `term` record of this term. The term starts with promises from a majority of each voter set in the
    /// record. Without voters, as on a host alone, it starts at once, and commits need no votes.
    pub record: TermRecord,
    /// The roster, read after the term was taken.
    pub members: Vec<MemberRecord>,
    /// The latest active policy that this node has received.
    pub policy: (PolicyVersion, Policy),
    /// The record of the active policy, read after the term was taken.
    pub in_force: PolicyRecord,
}

/// The leader of one term. Each field is one subject, whose data and steps are in the module of its name.
///
/// A [`Member`](crate::member::Member), or the shell of a host alone, makes these calls:
///
/// 1. [`new`](Self::new), once ZooKeeper has confirmed the term. The leader then asks the voters for their promises,
///    and proposes nothing before it has adopted their register.
/// 2. [`handle`](Self::handle), for each [`Input`]. A report updates the demands. A tick divides the budgets and
///    proposes the shares that the ledger allows. An acknowledgement may complete a majority, which commits the
///    proposal and makes room for the next one.
/// 3. The `set_` methods, whenever their facts change. They send nothing by themselves.
/// 4. After each call: [`poll_command`](Self::poll_command) until it returns `None`, and in a region
///    [`take_loan_news`](Self::take_loan_news). The result of a write returns as an input.
///
/// The caller drops the leader after [`Command::StepDown`].
#[derive(Clone, Debug, Hash)]
pub struct Leader {
    pub(super) node: NodeId,
    pub(super) term: Term,
    /// The durations in use: `tick` is the current [`Period`].
    pub(super) timing: Timing,
    pub(super) period: Period,
    pub(super) rules: Rules,
    pub(super) ledger: Ledger,
    pub(super) policies: Policies,
    pub(super) roster: Roster,
    pub(super) voters: Voters,
    pub(super) planner: Planner,
    pub(super) proposals: Proposals,
    pub(super) hot: HotKeys,
    pub(super) debts: Debts,
    /// The turns of the limits whose burst lacks a packet for each participant.
    pub(super) turns: BTreeMap<LimitId, Turns>,
    pub(super) loans: Loans,
    pub(super) partitions: Partitions,
    pub(super) comparison: Cached<Comparison>,
    /// The partition table in the latest [`Command::StorePartitions`].
    pub(super) stored_partitions: Version,
    /// Set until a majority of each voter set has promised this term.
    pub(super) campaign: Option<Campaign>,
    /// A pending change of voters.
    pub(super) voter_change: Option<VoterChange>,
    /// The previous leader's lease, if it was longer, and the time until which it counts.
    pub(super) inherited: Option<(Duration, Nanos)>,
    pub(super) commands: VecDeque<Command>,
}

impl Leader {
    /// Starts a term. `now` is an instant after the term was taken.
    #[must_use]
    pub fn new(term_start: TermStart, timing: Timing, now: Nanos) -> Self {
        Self::with_rules(term_start, timing, Rules::ALL, now)
    }

    /// Starts a term like [`Leader::new`], with other rules.
    #[must_use]
    pub fn with_rules(term_start: TermStart, timing: Timing, rules: Rules, now: Nanos) -> Self {
        let mut policies = Policies::new(term_start.policy, term_start.in_force, rules);
        policies.size_bursts(term_start.members.len());
        let record = term_start.record;
        let voters = Voters::new(record.voters.clone(), rules);
        let needs_promises = !voters.is_empty();
        let mut leader = Self {
            node: term_start.node,
            term: record.term,
            timing,
            period: Period::new(timing, None),
            rules,
            ledger: Ledger::default(),
            policies,
            roster: Roster::default(),
            voters,
            planner: Planner::default(),
            proposals: Proposals::new(now),
            hot: HotKeys::default(),
            debts: Debts::default(),
            turns: BTreeMap::new(),
            loans: Loans::new(record.loan, now),
            partitions: Partitions::new(record.term, rules),
            comparison: Cached::new(Comparison::default()),
            stored_partitions: Version::default(),
            campaign: None,
            voter_change: None,
            inherited: None,
            commands: VecDeque::new(),
        };
        leader
            .ledger
            .set_limits(coordinated(&leader.policies.active));
        let leased = coordinated(&leader.policies.active);
        leader.debts.assume_largest_debt(leased, now);
        leader.learn_hot_keys(now);
        leader.index_policy();
        leader.ledger.close(Generation(0));
        if needs_promises {
            leader.campaign = Some(Campaign::new(record, rules, now));
        }
        leader.set_members(term_start.members, now);
        leader
    }

    /// Continues with the period of the previous leader, since the load is likely the same.
    pub fn set_period(&mut self, previous: Duration) {
        self.period = Period::new(self.period.configured, Some(previous));
        self.timing.tick = self.period.length();
    }

    /// Handles an input that arrives at `now`, on the leader's clock.
    pub fn handle(&mut self, input: Input, now: Nanos) {
        match input {
            Input::FromNode(message) if self.roster.too_old.contains(&message.sender()) => {}
            Input::Join(record) if self.roster.too_old.contains(&record.node) => {}
            Input::FromNode(FromNode::Report(report)) => self.report(&report, now),
            Input::FromNode(FromNode::Ack(ack)) => self.acknowledge(&ack, now),
            Input::FromNode(FromNode::Refuse(refuse)) => self.refused(&refuse, now),
            Input::FromNode(FromNode::Promise(promise)) => self.promised(promise, now),
            Input::Tick(work) => self.tick(work, now),
            Input::Join(record) => self.join(record, now),
            Input::Admitted { node, outcome } => self.admitted(node, outcome, now),
            Input::Members(records) => self.set_members(records, now),
            Input::Removed { node, outcome } => self.removed(node, outcome),
            Input::Drain { node, is_drained } => self.roster.drain(node, is_drained),
            Input::Remove {
                node,
                is_powered_off,
            } => self.begin_removal(node, is_powered_off, now),
            Input::Prepare(version, policy) => self.prepare_policy(version, policy, now),
            Input::Policy(version, policy) => self.policy_in_force(version, policy),
            Input::Recorded(record) => self.policies.capacity.set_recorded(record),
        }
    }

    /// Returns the next command, oldest first.
    pub fn poll_command(&mut self) -> Option<Command> {
        self.commands.pop_front()
    }

    fn report(&mut self, report: &Report, now: Nanos) {
        if report.promised > self.term {
            return self.step_down(StepDown::Refused(report.promised));
        }
        self.voters
            .record_timestamp(report.node, report.timestamp, self.timing, now);
        self.roster
            .record_restart(report.node, report.timestamp.incarnation);
        self.request_promise(report.node);
        if let Some(has_reported) = self.roster.awaited.get_mut(&report.node) {
            // A node with a newer policy may have meant the leader of its earlier fleet, at the same address.
            *has_reported |= report.policy <= self.policies.version;
        }
        if self.is_forgetting(report.node) {
            return;
        }
        let attentive = self.attentive_for(now);
        let Some(member) = self.roster.members.get_mut(&report.node) else {
            return;
        };
        if member.is_held_elsewhere(report, self.timing, now) {
            return;
        }
        let incarnation = report.timestamp.incarnation;
        if let Some(last) = member.last_report {
            if is_superseded(incarnation, (last.timestamp, last.at), self.timing, now) {
                return;
            }
            if incarnation != last.timestamp.incarnation {
                member.start_incarnation();
            }
        }
        // Traffic counted before a gap in the reports does not show where the traffic is now.
        let stale = self.period.configured.max_report_gap(report.period);
        let before = member
            .last_report
            .filter(|last| last.precedes(report, stale));
        let previous_report = before.map(|last| last.timestamp.at);
        member.last_report = Some(LastReport::new(report, now));
        member.heard_at = now;
        member.lists.clone_from(&report.lists);
        member.has_open_interface = report.has_open_interface;
        member.condition.record_report(report, attentive, now);
        if report.policy == self.policies.version {
            self.count(previous_report, report, now);
        }
        let member = self
            .roster
            .members
            .get(&report.node)
            .filter(|_| !report.gates.reports.is_empty());
        let facts = member
            .map(|member| self.facts_of(member, now))
            .unwrap_or_default();
        if (self.partitions).record(report.node, facts, &report.gates, self.timing, now) {
            self.update_partitions(now);
            if self.partitions.has_news() {
                self.advance_if_answered(now);
            }
        }
    }

    fn acknowledge(&mut self, ack: &Ack, now: Nanos) {
        let generation = ack.position.generation;
        // An acknowledgement of a future proposal is invalid. If it were accepted, the node would count as
        // having shrunk and voted before it received the proposal.
        if ack.position.term != self.term || generation > self.proposals.latest {
            return;
        }
        self.record_response(ack.node, now);
        if ack.votes && self.voters.record_vote(ack) {
            self.commit(now);
            self.commit_partitions();
        }
        if ack.holds {
            self.holds(ack, now);
        }
        self.advance_if_answered(now);
    }

    /// Records that a node's kernel holds no more than a proposal allowed.
    fn holds(&mut self, ack: &Ack, now: Nanos) {
        let Some(member) = self.roster.members.get_mut(&ack.node) else {
            return;
        };
        let current_life = member
            .last_report
            .is_some_and(|last| last.timestamp.incarnation == ack.incarnation);
        if !current_life {
            return;
        }
        let generation = ack.position.generation;
        if member
            .acknowledged
            .is_none_or(|(latest, _)| latest < generation)
        {
            member.acknowledged = Some((generation, now));
        }
        member.unanswered_since = None;
        self.ledger.acknowledge(member.slot, generation);
        self.commit_to(ack.node);
    }

    fn refused(&mut self, refuse: &Refuse, now: Nanos) {
        self.record_response(refuse.node, now);
        let other_leader =
            refuse.promised == self.term && refuse.leader.is_some_and(|leader| leader != self.node);
        if refuse.promised > self.term || other_leader {
            self.step_down(StepDown::Refused(refuse.promised));
        }
    }

    /// Sends the commit to all members if the latest proposal is committed.
    pub(super) fn commit(&mut self, now: Nanos) {
        if self.proposals.committed == self.proposals.latest
            || !self.voters.have_committed(self.proposals.latest)
        {
            return;
        }
        if self.proposals.committed == Generation(0) {
            self.commands.push_back(Command::Activated);
        }
        self.proposals.committed = self.proposals.latest;
        self.proposals.productive_at = now;
        self.loans.commit();
        let nodes: Vec<NodeId> = self.roster.members.keys().copied().collect();
        for node in nodes {
            self.commit_to(node);
        }
    }

    /// Sends the commit of the latest proposal to a node that has acknowledged it.
    fn commit_to(&mut self, node: NodeId) {
        let Some(member) = self.roster.members.get_mut(&node) else {
            return;
        };
        let acknowledged = member
            .acknowledged
            .is_some_and(|(generation, _)| generation == self.proposals.latest);
        if acknowledged
            && member.committed < self.proposals.latest
            && self.proposals.committed == self.proposals.latest
        {
            member.committed = self.proposals.latest;
            self.send_commit(node);
        }
    }

    pub(super) fn send_commit(&mut self, to: NodeId) {
        let position = ProposalId {
            term: self.term,
            generation: self.proposals.committed,
        };
        let member = self.roster.members.get(&to);
        let message = ToNode::Commit(Commit {
            position,
            may_stop: member.is_some_and(|one| one.may_stop),
            boot_unix_ms: member.and_then(|one| self.median_for(one)),
            borrowed: self.loans.committed_part,
        });
        self.commands.push_back(Command::Send { to, message });
    }

    fn tick(&mut self, work: Duration, now: Nanos) {
        if self.campaign.is_some() {
            return self.continue_campaign(now);
        }
        // Without voters no other node could lead.
        let is_idle = now - self.proposals.productive_at > self.timing.step_down_timeout();
        if is_idle && !self.voters.is_empty() {
            return self.step_down(StepDown::Idle);
        }
        *self.loans.has_news = true;
        self.compare_members(now);
        self.assume_unreported_grants(now);
        self.period.record(work, now);
        self.timing.tick = self.period.length();
        self.update_partitions(now);
        let is_over =
            self.period.is_over(now) || self.proposals.renewal_forced || self.partitions.has_news();
        if !is_over {
            return self.remind(is_over, now);
        }
        self.activate(now);
        self.remove_former_limits();
        self.watch_memberships(now);
        self.settle_debts(now);
        self.update_hot_keys(now);
        self.measure_demands(now);
        self.choose_loans(now);
        self.advance(now);
        if self.planner.planned_at == now {
            self.period.begin(now);
        }
        self.remind(is_over, now);
        self.watch_voters(now);
    }

    /// Continues once all members have answered: moving budget takes two generations, and both fit in a tick.
    fn advance_if_answered(&mut self, now: Nanos) {
        if self.proposals.committed < self.proposals.latest || self.is_planned_in_parts() {
            return;
        }
        let is_awaited = |member: &MemberState| {
            let answered = member.acknowledged.map(|(generation, _)| generation);
            self.takes_part(member, now) && answered != Some(self.proposals.latest)
        };
        // The member that was missing at the last answer is usually still missing.
        let awaited = self
            .proposals
            .awaited
            .and_then(|node| self.roster.members.get(&node));
        if awaited.is_some_and(is_awaited) {
            return;
        }
        let mut members = self.roster.members.iter();
        let awaited = members.find(|(_, member)| is_awaited(member));
        *self.proposals.awaited = awaited.map(|(node, _)| *node);
        if self.proposals.awaited.is_none() {
            self.advance(now);
        }
    }

    pub(super) fn advance(&mut self, now: Nanos) {
        if self.campaign.is_some() || self.lacks_active_policy() {
            return;
        }
        self.release(now);
        self.follow_loans(now);
        self.admit();
        self.advance_removals();
        self.follow_members();
        if self.awaits_answers(now) && now - self.proposals.sent_at < self.timing.proposal_timeout()
        {
            return;
        }
        self.planner.planned_at = now;
        let plan = self.plan(now);
        // A tick that comes up to half a tick early still makes the renewal, since the next one would be too
        // late.
        let since = now - self.proposals.productive_at + self.timing.tick / 2;
        let renewal_due = self.proposals.renewal_forced || since >= self.timing.renewal_period();
        let unanswered = plan
            .parts
            .iter()
            .filter_map(|part| self.roster.members.get(&part.node))
            .any(|member| member.acknowledged.is_none());
        let has_news = self.hot.has_news(now)
            || self.partitions.has_news()
            || self.roster.has_unproposed_floors()
            || self.roster.has_unproposed_removals()
            || self.has_unproposed_loans(now);
        if plan.has_changes() || renewal_due || unanswered || has_news {
            self.propose(plan, now);
        }
    }

    /// Returns true if an answer to the latest proposal is missing. A newer proposal would supersede it and
    /// prevent its commit; if answers take longer than a tick, no lease would ever be renewed.
    fn awaits_answers(&self, now: Nanos) -> bool {
        if self.proposals.committed < self.proposals.latest {
            return true;
        }
        self.participating(now).any(|(_, member)| {
            member.unanswered_since.is_some()
                && member
                    .acknowledged
                    .is_none_or(|(generation, _)| generation < self.proposals.latest)
        })
    }

    /// Frees budget that can no longer be held, and removes outdated state.
    fn release(&mut self, now: Nanos) {
        self.ledger.expire(now);
        self.roster
            .drop_silent_candidates(self.timing.max_report_age(), now);
        let (wait, latest) = (self.timing.lease_expiry_wait(), self.proposals.latest);
        self.voters.drop_silent_bases(wait, latest, now);
        let try_again = self.timing.member_timeout() + self.timing.lease_expiry_wait();
        for member in self.roster.members.values_mut() {
            if member
                .unanswered_since
                .is_some_and(|since| now - since > try_again)
            {
                member.unanswered_since = None;
            }
        }
    }

    /// Returns the members with recent reports that have this policy and answer proposals.
    pub(super) fn participating(&self, now: Nanos) -> impl Iterator<Item = (NodeId, &MemberState)> {
        let members = self.roster.members.iter();
        members
            .filter(move |(_, member)| self.takes_part(member, now))
            .map(|(node, member)| (*node, member))
    }

    pub(super) fn takes_part(&self, member: &MemberState, now: Nanos) -> bool {
        member.last_report.is_some_and(|last| {
            let answers = member
                .unanswered_since
                .is_none_or(|since| now - since < self.timing.member_timeout());
            now - last.at <= self.timing.max_report_age()
                && last.has(self.policies.version)
                && answers
        })
    }

    pub(super) fn step_down(&mut self, reason: StepDown) {
        self.commands.push_back(Command::StepDown(reason));
    }
}

/// Returns the leased limits. The leader does not handle local and keyed ones.
pub(super) fn coordinated(policy: &Policy) -> impl Iterator<Item = &weir_model::Limit> {
    policy.limits.iter().filter(|limit| limit.is_leased())
}
