//! The creation and delivery of proposals: the messages of rule 3, *book*.

use alloc::vec::Vec;
use core::time::Duration;

use weir_model::{
    Generation, HotKey, Nanos, NodeId,
    message::{ProposalId, Propose, Row, Shared, Timestamp, ToNode},
    partition::Table,
    prefetch::{BATCH_SIZE, fetch},
    register::RegisterUpdate,
    rows::Rows,
};

use super::{
    member::LeaseStart,
    planner::{Plan, PlannedChange},
    rows::LatestRows,
    state::{Command, Leader},
};
use crate::{
    ledger::Change,
    record::{LimitEnvelope, NodeEnvelope},
    rules::Mutation,
    slots::Cached,
};

/// The latest proposal and the state of its commit.
#[derive(Clone, Debug, Hash)]
pub(crate) struct Proposals {
    /// The generation of the latest proposal.
    pub(crate) latest: Generation,
    pub(crate) sent_at: Nanos,
    /// The time when the latest commit was last repeated to all members.
    pub(crate) repeated_at: Nanos,
    /// The latest committed generation.
    pub(crate) committed: Generation,
    /// The time of the latest commit, or of the start of this term's proposals.
    pub(crate) productive_at: Nanos,
    /// True if a commit is due although nothing changes.
    pub(crate) renewal_forced: bool,
    /// A member that had not answered at the last check.
    pub(crate) awaited: Cached<Option<NodeId>>,
}

impl Proposals {
    pub(crate) const fn new(now: Nanos) -> Self {
        Self {
            latest: Generation(0),
            sent_at: Nanos::ZERO,
            repeated_at: Nanos::ZERO,
            committed: Generation(0),
            productive_at: now,
            renewal_forced: true,
            awaited: Cached::new(None),
        }
    }
}

/// The register updates of one proposal, one for each base.
type Registers = Vec<Shared<RegisterUpdate>>;

impl Leader {
    /// Records the plan in the ledger, and sends each node its part and each voter the register.
    pub(super) fn propose(&mut self, mut plan: Plan, now: Nanos) {
        if self.proposals.committed >= self.policies.since {
            self.policies.replaced = None;
        }
        self.proposals.latest = self.proposals.latest.next();
        self.roster.mark_removals_proposed(self.proposals.latest);
        self.proposals.sent_at = now;
        self.hot.announce(now);
        self.partitions.propose(self.timing, now);
        let mut changes: Vec<Vec<Change>> = plan.parts.iter().map(|_| Vec::new()).collect();
        for planned in plan.changes.chunks(BATCH_SIZE) {
            let pairs = planned.iter().map(|PlannedChange { part, change }| {
                let node = plan.parts[*part].slot;
                self.ledger.hint(node, change.limit)
            });
            fetch(pairs);
            for PlannedChange { part, change } in planned {
                let node = plan.parts[*part].slot;
                self.ledger.begin_proposal(node, change.limit, change.entry);
                changes[*part].push(*change);
            }
        }
        for (part, changes) in plan.parts.iter().zip(changes) {
            if let Some(member) = self.roster.members.get_mut(&part.node) {
                member.planned = self.proposals.latest;
                member.unanswered_since.get_or_insert(now);
                member.condition.record_proposal(now);
                if let Some(rows) = &mut *member.rows {
                    let index_of = |limit| {
                        let index = self.planner.cache.index_of(limit);
                        index.expect("a plan contains leased limits only")
                    };
                    let with_row = |change: &Change| {
                        let row = self.planner.leased_limits[index_of(change.limit)].row?;
                        Some((row, change.entry))
                    };
                    *self.planner.rows_made += 1;
                    let changes = changes.iter().filter_map(with_row);
                    rows.change(*self.planner.rows_made, changes.collect());
                }
            }
            self.ledger
                .end_proposal(part.slot, self.proposals.latest, changes);
            if self.rules.breaks(Mutation::GrowBeforeShrink) {
                self.ledger.acknowledge(part.slot, self.proposals.latest);
            }
        }
        self.propose_borrowed(now);
        self.propose_loans(now);
        // A sole voter commits at once, so a change that stayed due would keep its daemon proposing for ever.
        debug_assert!(!self.has_unproposed_loans(now));
        // Rule 4, *quorum*: the register that voters receive covers all of this proposal.
        let mut registers = Registers::new();
        for part in &plan.parts {
            let rows = self.rows(part.node);
            self.send_proposal(part.node, rows, self.hot.announced(), &mut registers);
        }
        for voter in self.voters.others(|voter| plan.has(voter)) {
            self.send_proposal(voter, Rows::default(), None, &mut registers);
        }
        self.ledger.close(self.proposals.latest);
        plan.changes.clear();
        self.planner.cache.spare = plan.changes;
        self.roster.mark_floors_proposed(self.proposals.latest);
        self.proposals.renewal_forced = false;
        self.commit(now);
    }

    /// Returns the complete rows of the latest proposal to a member: limits in the order of the
    /// policy, then hot keys.
    fn rows(&mut self, node: NodeId) -> Rows {
        let Some(member) = self.roster.members.get_mut(&node) else {
            return Rows::default();
        };
        if self.ledger.take_latest_flag(member.slot) {
            *member.rows = None;
        }
        let rows = member.rows.get_or_insert_with(|| {
            let blank = Row::default();
            let leased_limits = self.planner.leased_limits.iter();
            let of_rows = leased_limits.filter_map(|leased| Some((leased.row?, leased)));
            let mut rows = alloc::vec![blank; of_rows.clone().count()];
            for (row, leased) in of_rows {
                let latest = self.ledger.holding(member.slot, leased.slot).latest;
                rows[row] = Row {
                    limit: leased.id,
                    amount: latest.amount,
                    floor: latest.floor,
                };
            }
            *self.planner.rows_made += 1;
            LatestRows::new(*self.planner.rows_made, rows)
        });
        rows.rows()
    }

    /// Returns the timestamp from which a lease runs, and the time of its arrival. Rule 5,
    /// *anchor*: a proposal carries the node's latest timestamp that arrived *before* the proposal
    /// was made, and the ledger counts the lease from that arrival. Repetitions carry the same
    /// timestamp. By then there may be votes, and the voters may have promised a newer leader,
    /// which counts older leases only up to those promises. A later timestamp would renew a lease
    /// beyond that.
    fn anchor(&mut self, node: NodeId) -> Option<(Timestamp, Nanos)> {
        let generation = self.proposals.latest;
        let renews = self.rules.breaks(Mutation::AnchorAtReminder);
        let Some(member) = self.roster.members.get_mut(&node) else {
            return self.voters.last_timestamp(node);
        };
        let Some(last) = member.last_report else {
            return self.voters.last_timestamp(node);
        };
        let known = member
            .anchor
            .filter(|anchor| anchor.generation == generation && !renews);
        let anchor = known.unwrap_or(LeaseStart {
            generation,
            timestamp: last.timestamp,
            received_at: last.at,
        });
        member.anchor = Some(anchor);
        Some((anchor.timestamp, anchor.received_at))
    }

    fn send_proposal(
        &mut self,
        node: NodeId,
        rows: Rows,
        hot: Option<Vec<HotKey>>,
        registers: &mut Registers,
    ) {
        let Some((anchor, received_at)) = self.anchor(node) else {
            return;
        };
        let register = self.register_for(node, registers);
        let wait = if self.rules.breaks(Mutation::ReuseBeforeWait) {
            self.timing.max_report_age()
        } else {
            self.timing.lease_expiry_wait()
        };
        if !rows.is_empty() {
            let account = self.ledger.account(node);
            self.ledger.extend_lease(account, received_at + wait);
        }
        let lease = if self.roster.may_hold_unleased_share(node) {
            self.timing.lease
        } else {
            Duration::ZERO
        };
        let membership = self.propose_membership(node, received_at);
        let message = self.proposal((anchor, lease, membership), rows, hot, register);
        self.commands.push_back(Command::Send { to: node, message });
    }

    fn proposal(
        &self,
        (anchor, lease, membership): (Timestamp, Duration, Option<Duration>),
        rows: Rows,
        hot: Option<Vec<HotKey>>,
        register: Option<Shared<RegisterUpdate>>,
    ) -> ToNode {
        ToNode::Propose(Propose {
            position: ProposalId {
                term: self.term,
                generation: self.proposals.latest,
            },
            leader: self.node,
            policy: self.policies.version,
            replaced: self.policies.replaced,
            anchor,
            lease,
            membership,
            period: self.period.is_long().then_some(self.timing.tick),
            rows,
            hot,
            register,
        })
    }

    /// Returns the changes since the register that the voter is known to store; `None` for a node
    /// that is not a voter.
    fn register_for(
        &self,
        node: NodeId,
        registers: &mut Registers,
    ) -> Option<Shared<RegisterUpdate>> {
        let base = self.voters.base(node)?;
        let lacks =
            |table: &&Shared<Table>| !self.voters.stores(node, table.version, Generation(0));
        let partitions = self.partitions.proposed().filter(lacks).cloned();
        let is_alike = |register: &&Shared<RegisterUpdate>| {
            register.base == base && register.partitions.is_some() == partitions.is_some()
        };
        if let Some(known) = registers.iter().find(is_alike) {
            return Some(known.clone());
        }
        let mut nodes = self.ledger.envelopes_since(base);
        if self.rules.breaks(Mutation::FloorsUnrecorded) {
            nodes.iter_mut().for_each(without_floors);
        }
        let register = Shared::new(RegisterUpdate {
            base,
            lease: self
                .longest_lease(self.proposals.sent_at)
                .max(self.loans.longest()),
            nodes,
            partitions,
        });
        registers.push(register.clone());
        Some(register)
    }

    /// Repeats unanswered proposals, since messages may be lost: to voters in every tick, to others
    /// once in a period. Voters that have answered get the latest commit again, because a voter
    /// without messages suspects the leader.
    pub(super) fn remind(&mut self, is_period_over: bool, now: Nanos) {
        let configured = self.period.configured;
        // After a change of the policy, the latest proposal refers to other limits.
        if now - self.proposals.sent_at < configured.tick / 2 || self.proposals.renewal_forced {
            return;
        }
        let unanswered: Vec<NodeId> = self
            .participating(now)
            .filter(|(node, _)| is_period_over || self.voters.contains(*node))
            .filter(|(_, member)| {
                // A member that was not sent the latest proposal has to wait for the next one.
                let is_anchored = member
                    .anchor
                    .is_some_and(|anchor| anchor.generation == self.proposals.latest);
                member.unanswered_since.is_some()
                    && is_anchored
                    && member
                        .acknowledged
                        .is_none_or(|(generation, _)| generation < self.proposals.latest)
            })
            .map(|(node, _)| node)
            .collect();
        let mut registers = Registers::new();
        // A repetition must match the ledger, but the set of hot keys has changed since the
        // proposal.
        let is_same = !self.hot.has_news(now);
        for node in &unanswered {
            if !is_same {
                if self.voters.contains(*node) {
                    self.send_commit(*node);
                }
                continue;
            }
            // The shares of an earlier plan may rest on a loan that has ended since (rule 29).
            let member = self.roster.members.get(node);
            if member.is_some_and(|member| member.planned == self.proposals.latest) {
                let rows = self.rows(*node);
                self.send_proposal(*node, rows, self.hot.announced(), &mut registers);
            } else {
                self.send_proposal(*node, Rows::default(), None, &mut registers);
            }
        }
        for voter in self.voters.ids() {
            if unanswered.contains(&voter) {
                continue;
            }
            if !self.voters.has_voted(voter, self.proposals.latest)
                && !self.roster.members.contains_key(&voter)
            {
                self.send_proposal(voter, Rows::default(), None, &mut registers);
            } else {
                self.send_commit(voter);
            }
        }
        let told_at = self.proposals.sent_at.max(self.proposals.repeated_at);
        let is_silent = now - told_at + configured.tick / 2 >= configured.renewal_period();
        if self.period.is_long() && is_silent {
            self.repeat_commit(now);
        }
    }

    /// Sends the latest commit again to all members that are no voters. In a long period they get no
    /// other message, and would search for another leader.
    fn repeat_commit(&mut self, now: Nanos) {
        self.proposals.repeated_at = now;
        let members = self.roster.members.keys().copied();
        let others: Vec<NodeId> = members
            .filter(|node| !self.voters.contains(*node))
            .collect();
        for node in others {
            self.send_commit(node);
        }
    }

    /// Returns the longest lease that a successor has to consider, including the previous leader's
    /// while it lasts.
    pub(super) fn longest_lease(&self, now: Nanos) -> Duration {
        match self.inherited {
            Some((lease, end)) if now < end => lease,
            _ => self.timing.lease,
        }
    }
}

fn without_floors(node: &mut NodeEnvelope) {
    let lease_part = |limit: &LimitEnvelope| LimitEnvelope {
        floor: weir_model::Amount::ZERO,
        ..*limit
    };
    for limit in &mut node.limits {
        *limit = lease_part(limit);
    }
}
