//! A leader with its nodes and ZooKeeper, whose messages arrive at once.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use weir_coord_core::{
    follower::{self, Follower},
    leader::{Command, Input, Leader, TermStart},
    record::{MemberRecord, PolicyRecord, StoreOutcome, TermRecord},
};
use weir_model::{
    Nanos, Policy, PolicyVersion, Term,
    message::{FromNode, LimitReport, ToNode},
    rows::Rows,
};

use super::{BEGINNING, TIMING, id, member, new_node};

/// The leader, which is the only voter.
pub(crate) const FIRST: usize = 1;
/// A disconnected member.
pub(crate) const DISCONNECTED: usize = 2;
pub(crate) const NEWCOMER: usize = 3;
const FLOOD_PER_TICK: u64 = 100;

type Policies = fn(PolicyVersion) -> (PolicyVersion, Policy);

/// A leader, three nodes and the records in ZooKeeper.
pub(crate) struct World {
    /// Returns the policy of a version.
    policy: Policies,
    pub(crate) leader: Leader,
    pub(crate) nodes: BTreeMap<usize, Follower>,
    pub(crate) roster: Vec<MemberRecord>,
    pub(crate) in_force: PolicyRecord,
    pub(crate) disconnected: BTreeSet<usize>,
    /// The nodes that report, but receive nothing.
    pub(crate) deaf: BTreeSet<usize>,
    /// The nodes that install proposals, but only vote for them.
    pub(crate) unconfirming: BTreeSet<usize>,
    /// The node that drops a flood of the worldwide limits. All others are idle.
    pub(crate) flooded: Option<usize>,
    /// The tokens that each node has dropped.
    dropped: BTreeMap<usize, u64>,
    /// The rows of the latest proposal to each node.
    pub(crate) rows: BTreeMap<usize, Rows>,
    /// True if writes of the active policy fail.
    pub(crate) is_unwritten: bool,
    /// True if a leader that steps down gets a successor. Otherwise the test fails.
    pub(crate) replaces_leaders: bool,
    pub(crate) term: u64,
    loan: Duration,
    pub(crate) now: Nanos,
}

impl World {
    /// Creates two members under the first policy, which has room for two.
    pub(crate) fn new(policy: Policies) -> Self {
        Self::with_loans(policy, Duration::ZERO)
    }

    /// Creates the same in a region whose terms record this length of loans.
    pub(crate) fn with_loans(policy: Policies, loan: Duration) -> Self {
        let now = BEGINNING;
        let roster = vec![member(FIRST), member(DISCONNECTED)];
        let in_force = PolicyRecord {
            version: PolicyVersion(1),
            places: Some(2),
        };
        let mut world = Self {
            policy,
            leader: leader((1, loan), &roster, policy(in_force.version), in_force, now),
            nodes: (1..=3).map(|number| (number, new_node(number))).collect(),
            roster,
            in_force,
            disconnected: BTreeSet::new(),
            deaf: BTreeSet::new(),
            unconfirming: BTreeSet::new(),
            flooded: None,
            dropped: BTreeMap::new(),
            rows: BTreeMap::new(),
            is_unwritten: false,
            replaces_leaders: false,
            term: 1,
            loan,
            now,
        };
        world.ticks(20);
        assert_eq!(world.leader.pending().count(), 0);
        world
    }

    /// Starts a new leader that has this policy, and lets it win.
    pub(crate) fn take_over(&mut self, knows: PolicyVersion) {
        self.start_leader(knows);
        self.ticks(3);
        assert!(!self.leader.is_campaigning());
    }

    pub(crate) fn start_leader(&mut self, knows: PolicyVersion) {
        self.term += 1;
        self.leader = leader(
            (self.term, self.loan),
            &self.roster,
            (self.policy)(knows),
            self.in_force,
            self.now,
        );
    }

    /// Prepares a policy on all connected nodes, so that the leader activates it.
    pub(crate) fn prepare(&mut self, version: PolicyVersion) {
        self.begin_to_prepare(version);
        self.ticks(60);
    }

    /// Does the same without letting time pass.
    pub(crate) fn begin_to_prepare(&mut self, version: PolicyVersion) {
        for (number, node) in &mut self.nodes {
            if !self.disconnected.contains(number) {
                node.prepare_policy(version);
            }
        }
        let (version, policy) = (self.policy)(version);
        self.tell(Input::Prepare(version, policy));
    }

    pub(crate) fn ticks(&mut self, ticks: usize) {
        // A region lends nothing until its hosts have reported that they are idle.
        let (_, policy) = (self.policy)(self.in_force.version);
        let worldwide = policy.limits.iter().filter(|limit| limit.portion.is_some());
        for _ in 0..ticks {
            self.now = self.now + TIMING.tick;
            for number in 1..=3 {
                let is_member = self.roster.iter().any(|member| member.node == id(number));
                if self.disconnected.contains(&number) {
                    continue;
                }
                if !is_member {
                    self.tell(Input::Join(member(number)));
                }
                let dropped = self.dropped.entry(number).or_default();
                *dropped += FLOOD_PER_TICK * u64::from(self.flooded == Some(number));
                let counters = Vec::from_iter(worldwide.clone().map(|limit| LimitReport {
                    limit: limit.id,
                    offered: *dropped,
                    dropped: *dropped,
                    ..LimitReport::default()
                }));
                let report = self.nodes[&number].report(self.now, &counters);
                self.tell(Input::FromNode(FromNode::Report(report)));
            }
            self.tell(Input::Tick(Duration::ZERO));
        }
    }

    pub(crate) fn tell(&mut self, input: Input) {
        self.leader.handle(input, self.now);
        while let Some(command) = self.leader.poll_command() {
            match command {
                Command::Send { to, message } => {
                    let number = (1..=3).find(|number| id(*number) == to).unwrap();
                    if let ToNode::Propose(propose) = &message {
                        self.rows.insert(number, propose.rows.clone());
                    }
                    if !self.disconnected.contains(&number) && !self.deaf.contains(&number) {
                        self.nodes
                            .get_mut(&number)
                            .unwrap()
                            .handle(message, self.now);
                        self.answer(number);
                    }
                }
                Command::Admit(record) => {
                    let node = record.node;
                    self.roster.retain(|member| member.node != node);
                    self.roster.push(record);
                    let outcome = StoreOutcome::Committed;
                    let admitted = Input::Admitted { node, outcome };
                    self.leader.handle(admitted, self.now);
                }
                Command::Activate(version, places) => self.write(version, places),
                Command::StepDown(_) if self.replaces_leaders => {
                    self.start_leader(self.in_force.version)
                }
                Command::StepDown(reason) => panic!("steps down: {reason:?}"),
                _ => {}
            }
        }
    }

    fn answer(&mut self, number: usize) {
        let node = self.nodes.get_mut(&number).unwrap();
        while let Some(command) = node.poll_command() {
            match command {
                follower::Command::Install {
                    grants,
                    acknowledge,
                } => node.installed(&grants, acknowledge, self.now),
                follower::Command::Send(mut message) => {
                    if let FromNode::Ack(ack) = &mut message {
                        ack.holds &= !self.unconfirming.contains(&number);
                    }
                    self.leader.handle(Input::FromNode(message), self.now);
                }
                follower::Command::ActivatePolicy(version) => node.enforced(version, [], self.now),
                follower::Command::SetHotKeys(_)
                | follower::Command::SetUnleasedShare(_)
                | follower::Command::SetMembershipEnd(_) => {}
            }
        }
    }

    fn write(&mut self, version: PolicyVersion, places: u32) {
        assert!(version >= self.in_force.version);
        if self.is_unwritten {
            return;
        }
        self.in_force = PolicyRecord {
            version,
            places: Some(places),
        };
        let (version, policy) = (self.policy)(version);
        self.leader.handle(Input::Policy(version, policy), self.now);
        self.leader.handle(Input::Recorded(self.in_force), self.now);
    }

    pub(crate) fn is_admitted(&self) -> bool {
        self.roster.iter().any(|member| member.node == id(NEWCOMER))
    }
}

fn leader(
    (term, loan): (u64, Duration),
    roster: &[MemberRecord],
    policy: (PolicyVersion, Policy),
    in_force: PolicyRecord,
    now: Nanos,
) -> Leader {
    let voters = vec![id(FIRST)];
    let term_start = TermStart {
        node: id(FIRST),
        record: TermRecord {
            term: Term(term),
            leader: Some(id(FIRST)),
            voters: voters.clone(),
            lease: TIMING.lease,
            loan,
            ..TermRecord::NO_LEADER
        },
        members: roster.to_vec(),
        policy,
        in_force,
    };
    Leader::new(term_start, TIMING, now)
}
