//! The node's side of the protocol: which proposals it accepts, and which grants its kernel holds.
//!
//! # Rules implemented here
//!
//! - **Fence** (1): a node rejects a term below the one that it promised, and the same term from another
//!   leader. Without it, a leader that was paused continues to grant budget that its successor has given to
//!   others.
//! - **Order** (2): within a term, a node ignores a generation below the latest one that it accepted. Without
//!   it, a delayed proposal restores a grant that has since moved to another node.
//! - **Ledger** (3), the node's part: at `Propose` the node takes the smaller of the old and the new grant and
//!   does not change `expires`; growth *and renewal* wait for `Commit`. It acknowledges after the kernel holds
//!   the grant.
//! - **Anchor** (5): `expires = timestamp + L`, with a timestamp of the current incarnation only. A grant that
//!   arrives late, repeatedly or after a suspend has already expired.
//! - **Quorum** (4) and **take-over** (6), the voter's part: a voter stores the register that comes with a
//!   proposal, votes once its kernel holds no more than the proposal allows, or at once if the proposal is of
//!   another policy, and returns the register to a new leader.
//! - **Policy** (12), the node's part: a node accepts no rows of a policy that it does not enforce; if that
//!   policy is prepared, the node activates it first. Without it, a node reads rows of a changed limit in the
//!   wrong units.
//! - **Restart** (7): an incarnation starts with the term that is in ZooKeeper after its live znode was
//!   created. Without it, a restart loses a promise, and an older leader regains its majority. The register
//!   cannot be read again, so a voter that lost it abstains for W, after which every lease that it may have
//!   voted for has ended. Without that, a majority of promises may lack a lease for which a majority voted.

mod clock;
mod membership;
mod report;
mod unleased_share;

use alloc::{
    collections::{BTreeMap, VecDeque},
    vec::Vec,
};
use core::time::Duration;

use weir_model::{
    Amount, Generation, HotKey, Incarnation, LimitId, Nanos, NodeId, PolicyVersion, Term,
    message::{
        Ack, CampaignRequest, Commit, FromNode, Promise, ProposalId, Propose, Refuse, Row,
        Timestamp, ToNode,
    },
    policy::PartsPerMillion,
};

use crate::{
    pace::Pace,
    register::RegisterCopy,
    rules::{Mutation, Rules},
    slots::Cached,
    timing::max_period_for,
};

/// A grant in the kernel, or one to be installed there.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Grant {
    /// The limit.
    pub limit: LimitId,
    /// The amount that may be spent before `expires`.
    pub amount: Amount,
    /// The amount that may be spent after `expires`.
    pub floor: Amount,
    /// The end, on this node's clock; [`Nanos::NEVER`] if amount and floor are equal.
    pub expires: Nanos,
}

impl Grant {
    /// Returns a grant of the floor alone, which does not expire.
    #[must_use]
    pub const fn floor(limit: LimitId, floor: Amount) -> Self {
        Self {
            limit,
            amount: floor,
            floor,
            expires: Nanos::NEVER,
        }
    }

    /// Returns the amount that may be spent at `now`: rule 8, *expiry*, which the kernel applies to each
    /// packet.
    #[must_use]
    pub fn effective(&self, now: Nanos) -> Amount {
        if now < self.expires {
            self.amount
        } else {
            self.floor
        }
    }
}

/// A command from a follower to its shell.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[allow(clippy::large_enum_variant, reason = "most commands send a message")]
pub enum Command {
    /// Install these grants in the kernel. If all are installed and `acknowledge` names a position, call
    /// [`Follower::installed`].
    Install {
        /// The grants to install.
        grants: Vec<Grant>,
        /// The proposal to acknowledge after the installation; `None` for a commit.
        acknowledge: Option<ProposalId>,
    },
    /// Send this message to the leader.
    Send(FromNode),
    /// Activate the prepared policy and call [`Follower::enforced`].
    ActivatePolicy(PolicyVersion),
    /// Replace the set of hot keys. A new key gets an empty bucket without a grant; the grant follows in the
    /// next [`Command::Install`], and is left out if the bucket cannot be created. A missing key is removed; if
    /// that fails, the next [`Command::Install`] is not answered.
    SetHotKeys(Vec<HotKey>),
    /// Start or stop admitting keys of strict limits from this host's unleased share, and persist that. Until
    /// the host has stopped, the next [`Command::Install`] is not answered.
    SetUnleasedShare(bool),
    /// Change the end of the membership lease in the kernel and on disk, and call
    /// [`Follower::set_membership_end`].
    SetMembershipEnd(Nanos),
}

/// The protocol state of one incarnation of a node.
#[derive(Clone, Debug, Hash)]
pub struct Follower {
    node: NodeId,
    incarnation: Incarnation,
    promised: Term,
    leader: Option<NodeId>,
    seen: ProposalId,
    policy: PolicyVersion,
    /// The other policy that can be activated; `policy` if there is none.
    prepared: PolicyVersion,
    /// The latest proposal, while its policy is being activated.
    awaiting: Option<Propose>,
    proposed: Option<LatestProposal>,
    /// The period of the latest proposal, and the time of the latest report.
    report_period: Option<Duration>,
    reported_at: Nanos,
    held: BTreeMap<LimitId, Grant>,
    /// The hot keys in the latest [`Command::SetHotKeys`].
    hot: BTreeMap<LimitId, HotKey>,
    /// The value in the latest [`Command::SetUnleasedShare`]; `None` before the first.
    uses_unleased_share: Option<bool>,
    /// The end of the host's membership lease, and the latest end that the latest proposal allows.
    membership_end: Nanos,
    membership_bound: Nanos,
    /// The end in the kernel, which may be earlier than the saved one.
    enforced_membership_end: Nanos,
    register: RegisterCopy,
    abstains_until: Nanos,
    pace: Pace,
    /// The largest recent slowness of the clock, in parts per million, and the time until which it applied.
    recent_slowness: (u32, Nanos),
    /// [`Commit::borrowed`] of the grants that the kernel holds; `None` before the first commit.
    borrowed: Cached<Option<PartsPerMillion>>,
    rules: Rules,
    commands: VecDeque<Command>,
}

/// The latest proposal, without its register.
#[derive(Clone, Debug, Hash)]
struct LatestProposal {
    message: Propose,
    at: Nanos,
}

/// The initial values of an incarnation.
#[derive(Clone, Copy, Debug)]
pub struct FollowerConfig {
    /// The identity of the node.
    pub node: NodeId,
    /// The number of the incarnation: the live znode that it created.
    pub incarnation: Incarnation,
    /// The current term, read after the live znode was created.
    pub term: Term,
    /// The time, on the node's clock, until which it abstains as a voter: W after the daemon started, or
    /// [`Nanos::ZERO`] if there has never been a leader, so no register can be lost.
    pub abstains_until: Nanos,
}

impl Follower {
    /// Starts an incarnation. `held` lists the grants of `policy` that the kernel already holds.
    #[must_use]
    pub fn new(
        config: FollowerConfig,
        policy: PolicyVersion,
        held: impl IntoIterator<Item = Grant>,
        rules: Rules,
    ) -> Self {
        let is_forgetful = rules.breaks(Mutation::PromiseForgotten);
        Self {
            node: config.node,
            incarnation: config.incarnation,
            promised: if is_forgetful { Term(0) } else { config.term },
            leader: None,
            seen: ProposalId::default(),
            policy,
            prepared: policy,
            awaiting: None,
            proposed: None,
            report_period: None,
            reported_at: Nanos::ZERO,
            held: held.into_iter().map(|grant| (grant.limit, grant)).collect(),
            hot: BTreeMap::new(),
            uses_unleased_share: None,
            membership_end: Nanos::NEVER,
            membership_bound: Nanos::NEVER,
            enforced_membership_end: Nanos::NEVER,
            register: RegisterCopy::default(),
            abstains_until: config.abstains_until,
            pace: Pace::default(),
            recent_slowness: (0, Nanos::ZERO),
            borrowed: Cached::new(None),
            rules,
            commands: VecDeque::new(),
        }
    }

    /// Returns the highest term that the node has promised.
    #[must_use]
    pub const fn promised(&self) -> Term {
        self.promised
    }

    /// Returns the latest proposal that the node accepted.
    #[must_use]
    pub const fn seen(&self) -> ProposalId {
        self.seen
    }

    /// Returns the position of the stored register; `None` if there is none.
    #[must_use]
    pub fn recorded(&self) -> Option<ProposalId> {
        self.register.position()
    }

    /// Returns the incarnation.
    #[must_use]
    pub const fn incarnation(&self) -> Incarnation {
        self.incarnation
    }

    /// Returns the grants that the kernel holds.
    pub fn held(&self) -> impl Iterator<Item = &Grant> {
        self.held.values()
    }

    /// Returns the part of the worldwide grants with `keep` that other regions have lent; `None` before the first commit.
    #[must_use]
    pub fn borrowed(&self) -> Option<PartsPerMillion> {
        *self.borrowed
    }

    /// Returns the latest proposal, also while its policy is being activated.
    #[must_use]
    pub fn proposal(&self) -> Option<&Propose> {
        let taken = self.proposed.as_ref().map(|proposed| &proposed.message);
        self.awaiting.as_ref().or(taken)
    }

    /// Returns the floor that the kernel holds of a limit.
    #[must_use]
    pub fn floor(&self, limit: LimitId) -> Amount {
        let held = self.held.get(&limit);
        held.map_or(Amount::ZERO, |grant| grant.floor)
    }

    /// Adopts hot keys that the kernel already has; their grants are among those that it holds. The kernel
    /// keeps them while there is no leader, since without them an elastic key would have its whole rate on this
    /// host again.
    pub fn restore_hot_keys(&mut self, hot: impl IntoIterator<Item = HotKey>) {
        self.hot = hot.into_iter().map(|key| (key.id, key)).collect();
    }

    /// Returns the hot keys of the latest [`Command::SetHotKeys`].
    pub fn hot(&self) -> impl Iterator<Item = &HotKey> {
        self.hot.values()
    }

    /// Continues with a newer incarnation, after the session was lost and the live znode was created again.
    /// Proposals to the old incarnation are void. A lower number, after ZooKeeper has lost data, is ignored.
    pub fn start_incarnation(&mut self, incarnation: Incarnation, term: Term) {
        if incarnation > self.incarnation {
            self.incarnation = incarnation;
            self.proposed = None;
            self.awaiting = None;
        }
        self.promise(term);
    }

    /// Promises `term`, read from ZooKeeper, if it is newer.
    pub fn promise(&mut self, term: Term) {
        if term > self.promised {
            self.promised = term;
            self.leader = None;
            self.proposed = None;
            self.awaiting = None;
        }
    }

    /// Records that the kernel now enforces `policy` and holds the grants `held`. The shell calls this after it
    /// followed the policy in ZooKeeper, or after it reloaded the same one. The previous policy stays prepared,
    /// for a leader that has not received the new one. Hot keys without a grant are removed.
    pub fn set_policy(&mut self, policy: PolicyVersion, held: impl IntoIterator<Item = Grant>) {
        if policy != self.policy {
            self.prepared = core::mem::replace(&mut self.policy, policy);
        }
        self.proposed = None;
        self.held = held.into_iter().map(|grant| (grant.limit, grant)).collect();
        self.hot.retain(|id, _| self.held.contains_key(id));
    }

    /// Records a finished [`Command::ActivatePolicy`] like [`Follower::set_policy`], and continues with the proposal
    /// that waited for it.
    pub fn enforced(
        &mut self,
        policy: PolicyVersion,
        held: impl IntoIterator<Item = Grant>,
        now: Nanos,
    ) {
        self.set_policy(policy, held);
        let awaited = self.awaiting.take();
        if let Some(propose) = awaited.filter(|propose| propose.policy == self.policy) {
            self.take(propose, now);
        }
    }

    /// Records that a policy is prepared, so it can be activated between two packets.
    pub const fn prepare_policy(&mut self, policy: PolicyVersion) {
        self.prepared = policy;
    }

    /// Returns the other prepared policy, or the active one if there is none.
    #[must_use]
    pub const fn prepared(&self) -> PolicyVersion {
        self.prepared
    }

    /// Handles a message from a leader, current or superseded.
    pub fn handle(&mut self, message: ToNode, now: Nanos) {
        match message {
            ToNode::Propose(propose) => self.propose(propose, now),
            ToNode::Commit(commit) => self.commit(commit, now),
            ToNode::CampaignRequest(request) => self.answer_campaign(request, now),
            // The shell passes it to the gate.
            ToNode::Lease(_) => {}
        }
    }

    /// Records that the kernel holds `grants`, and acknowledges the proposal at the given position.
    pub fn installed(&mut self, grants: &[Grant], acknowledge: Option<ProposalId>, now: Nanos) {
        for grant in grants {
            self.held.insert(grant.limit, *grant);
        }
        if let Some(position) = acknowledge.filter(|position| *position == self.seen)
            && !self.rules.breaks(Mutation::AcknowledgeBeforeInstall)
        {
            self.acknowledge(position, self.keeps_membership_bound(), now);
        }
    }

    /// Votes for the proposal at the given position, without stating that this host complies with it.
    pub fn vote(&mut self, position: ProposalId, now: Nanos) {
        if position == self.seen {
            self.acknowledge(position, false, now);
        }
    }

    fn acknowledge(&mut self, position: ProposalId, holds: bool, now: Nanos) {
        let votes = self.register.position() == Some(position) && !self.abstains(now);
        if holds || votes {
            let ack = Ack {
                node: self.node,
                incarnation: self.incarnation,
                position,
                holds,
                votes,
                partitions: (self.register.partitions())
                    .map_or_else(Default::default, |table| table.version),
            };
            self.commands.push_back(Command::Send(FromNode::Ack(ack)));
        }
    }

    /// Returns the next command, oldest first. The shell performs all commands before it passes the next input,
    /// since a command may depend on the active policy.
    pub fn poll_command(&mut self) -> Option<Command> {
        self.commands.pop_front()
    }

    fn propose(&mut self, mut propose: Propose, now: Nanos) {
        if !self.accepts(propose.position.term, propose.leader) {
            return self.refuse();
        }
        // Rule 2, *order*.
        let position = propose.position;
        if position < self.seen && !self.rules.breaks(Mutation::GenerationUnchecked) {
            return;
        }
        self.seen = position;
        let longest = max_period_for(propose.lease);
        self.report_period = propose.period.map(|period| period.min(longest));
        if let Some(update) = propose.register.take() {
            // Rule 2, *order*: a repetition has the ledger of a later moment, and may overtake the first copy.
            // Entries of both together can exceed the budget.
            let is_stored = self.register.position() == Some(position);
            if is_stored && !self.rules.breaks(Mutation::RegistersMixed) {
                self.register.take_partitions(&update);
            } else {
                self.register.take(position, propose.policy, &update);
            }
        }
        self.awaiting = None;
        // Rule 12, *policy*: rows are valid under their own policy only.
        if propose.policy != self.policy && !self.rules.breaks(Mutation::PolicyUnchecked) {
            self.proposed = None;
            // The vote is independent of the policy that this node enforces.
            self.acknowledge(position, false, now);
            if propose.policy != self.prepared || propose.rows.is_empty() {
                return self.refuse();
            }
            let version = propose.policy;
            self.awaiting = Some(propose);
            return self.commands.push_back(Command::ActivatePolicy(version));
        }
        self.take(propose, now);
    }

    /// Accepts a proposal for the active policy: shrinks the grants, and acknowledges.
    fn take(&mut self, propose: Propose, now: Nanos) {
        let position = propose.position;
        self.stop_unleased_share(&propose);
        self.shorten_membership(&propose, now);
        self.remove_hot_keys(propose.hot.as_deref());
        let grants: Vec<Grant> = propose
            .rows
            .iter()
            .filter_map(|row| self.shrunk(row, &propose, now))
            .collect();
        self.proposed = Some(LatestProposal {
            message: propose,
            at: now,
        });
        if self.rules.breaks(Mutation::AcknowledgeBeforeInstall) {
            self.acknowledge(position, true, now);
        }
        self.commands.push_back(Command::Install {
            grants,
            acknowledge: Some(position),
        });
    }

    /// Handles a new leader's request: promises to reject every older term, and returns the register, which
    /// covers all grants of those terms.
    fn answer_campaign(&mut self, request: CampaignRequest, now: Nanos) {
        if !self.accepts(request.term, request.leader) {
            return self.refuse();
        }
        let promise = Promise {
            node: self.node,
            timestamp: Timestamp {
                incarnation: self.incarnation,
                at: now,
            },
            term: request.term,
            abstains: self.abstains(now),
            register: self.register.record(),
            partitions: self.register.partitions().cloned(),
        };
        self.commands
            .push_back(Command::Send(FromNode::Promise(promise)));
    }

    /// Rule 1, *fence*.
    fn accepts(&mut self, term: Term, leader: NodeId) -> bool {
        if self.rules.breaks(Mutation::NoFence) {
            return true;
        }
        if term < self.promised {
            return false;
        }
        self.promise(term);
        *self.leader.get_or_insert(leader) == leader
    }

    fn refuse(&mut self) {
        let refuse = Refuse {
            node: self.node,
            promised: self.promised,
            leader: self.leader,
            policy: self.policy,
        };
        self.commands
            .push_back(Command::Send(FromNode::Refuse(refuse)));
    }

    /// Returns the smaller of the held and the proposed grant; `None` if that is the held one.
    fn shrunk(&self, row: &Row, propose: &Propose, now: Nanos) -> Option<Grant> {
        let held = self.held.get(&row.limit)?;
        let floor = held.floor.min(row.floor);
        let shrunk = if now < held.expires && held.expires != Nanos::NEVER {
            let renewed = propose.anchor.at + propose.lease;
            let renews = self.rules.breaks(Mutation::RenewAtPropose) && renewed > held.expires;
            Grant {
                limit: row.limit,
                amount: held.amount.min(row.amount),
                floor,
                expires: if renews { renewed } else { held.expires },
            }
        } else {
            Grant::floor(row.limit, floor)
        };
        let is_same = shrunk.amount == held.effective(now)
            && shrunk.floor == held.floor
            && !self.rules.breaks(Mutation::RenewAtPropose);
        (!is_same).then_some(shrunk)
    }

    fn commit(&mut self, commit: Commit, now: Nanos) {
        let is_fenced = commit.position.term < self.promised;
        if is_fenced && !self.rules.breaks(Mutation::NoFence) {
            return self.refuse();
        }
        let Some(proposed) = self
            .proposed
            .as_ref()
            .filter(|proposed| proposed.message.position == commit.position)
        else {
            return;
        };
        let Some(expires) = self.lease_end(proposed, now).filter(|end| *end > now) else {
            return;
        };
        let grants: Vec<Grant> = proposed
            .message
            .rows
            .iter()
            .map(|row| Grant {
                limit: row.limit,
                amount: row.amount,
                floor: row.floor,
                expires,
            })
            .filter(|grant| self.held.get(&grant.limit) != Some(grant))
            .collect();
        let hot = proposed.message.hot.clone();
        let renewal = self.membership_renewal(&proposed.message);
        self.borrowed = Cached::new(Some(commit.borrowed));
        self.start_unleased_share();
        self.add_hot_keys(hot);
        if !grants.is_empty() {
            self.commands.push_back(Command::Install {
                grants,
                acknowledge: None,
            });
        }
        self.commands.extend(renewal);
    }

    /// Removes keys that are no longer hot before the acknowledgement, since removing a grant shrinks it.
    fn remove_hot_keys(&mut self, proposed: Option<&[HotKey]>) {
        let Some(proposed) = proposed else {
            return;
        };
        let stays: BTreeMap<LimitId, HotKey> = proposed.iter().map(|hot| (hot.id, *hot)).collect();
        let known = self.hot.len();
        let held = &mut self.held;
        self.hot.retain(|id, hot| {
            let is_hot = stays.get(id) == Some(hot);
            if !is_hot {
                held.remove(id);
            }
            is_hot
        });
        if self.hot.len() < known {
            self.send_hot_keys();
        }
    }

    /// Adds new hot keys at the commit, together with their grants. Before that, an elastic key would have a
    /// bucket without a grant, and all its packets would be dropped.
    fn add_hot_keys(&mut self, proposed: Option<Vec<HotKey>>) {
        let Some(proposed) = proposed else {
            return;
        };
        let known = self.hot.len();
        self.hot
            .extend(proposed.into_iter().map(|hot| (hot.id, hot)));
        if self.hot.len() > known {
            self.send_hot_keys();
        }
    }

    fn send_hot_keys(&mut self) {
        let hot = self.hot.values().copied().collect();
        self.commands.push_back(Command::SetHotKeys(hot));
    }

    /// Returns the end of the lease. Rule 5, *anchor*: a lease runs from a timestamp of this incarnation that
    /// the leader received before it made the proposal. Without it, a commit that arrives late, repeatedly or
    /// after a suspend starts a lease after the leader has counted it as ended.
    fn lease_end(&self, proposed: &LatestProposal, now: Nanos) -> Option<Nanos> {
        let Propose { anchor, lease, .. } = proposed.message;
        let is_current = anchor.incarnation == self.incarnation;
        let is_current = is_current || self.rules.breaks(Mutation::EarlierIncarnation);
        let from = if self.rules.breaks(Mutation::AnchorAtReceipt) {
            now
        } else if self.rules.breaks(Mutation::AnchorAtAcknowledgement) {
            proposed.at
        } else {
            anchor.at
        };
        is_current.then(|| from + self.on_local_clock(from, lease))
    }

    /// Checks invariant I5 and the order rule.
    ///
    /// # Panics
    ///
    /// Panics if one is violated.
    pub fn check_invariants(&self) {
        assert!(
            self.seen.term <= self.promised,
            "seen {:?}, promised {}",
            self.seen,
            self.promised
        );
        assert!(
            self.seen == ProposalId::default() || self.seen.generation > Generation(0),
            "generations start at 1"
        );
        if let Some(proposed) = &self.proposed {
            assert_eq!(
                proposed.message.position, self.seen,
                "only the latest proposal can be committed"
            );
        }
        assert!(
            self.awaiting.is_none() || self.proposed.is_none(),
            "there is one latest proposal"
        );
    }
}
