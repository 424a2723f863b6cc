//! Tests of rule 12, *policy*. A member's unleased share of a strict key is one part of
//! `max_members`; it does not end and is not in the ledger. So a new leader has to respect earlier
//! policies with a smaller `max_members` like its predecessor.
//! Guarantee 1.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use weir_coord_core::{
    follower::{self, Follower, FollowerConfig},
    leader::{Command, Input, Leader, TermStart},
    record::{MemberRecord, PolicyRecord, StoreOutcome, TermRecord},
    rules::Rules,
};
use weir_model::{
    Incarnation, Limit, Nanos, Policy, PolicyVersion, Term,
    message::FromNode,
    policy::{FleetSettings, Key},
};

use crate::{
    fleet::{BEGINNING, TIMING, id, member, new_node},
    limits::limit,
};

const SMALL: PolicyVersion = PolicyVersion(1);
const LARGE: PolicyVersion = PolicyVersion(2);
/// The leader, which is the only voter.
const FIRST: usize = 1;
/// A disconnected member.
const DISCONNECTED: usize = 2;
const NEWCOMER: usize = 3;

/// Returns a policy with a strict keyed limit, for two or for eight members.
fn policy(version: PolicyVersion) -> (PolicyVersion, Policy) {
    let clients = Limit {
        per: Some(Key::default()),
        ..limit("clients", 1_000, 100, 100, true)
    };
    let policy = Policy {
        fleet: FleetSettings {
            max_members: if version == LARGE { 8 } else { 2 },
            ..FleetSettings::default()
        },
        limits: vec![limit("web", 1_000, 100, 10, false), clients].into(),
    };
    (version, policy)
}

/// A leader, three nodes and the records in ZooKeeper.
struct World {
    leader: Leader,
    nodes: BTreeMap<usize, Follower>,
    roster: Vec<MemberRecord>,
    in_force: PolicyRecord,
    disconnected: BTreeSet<usize>,
    /// True if writes of the active policy fail.
    is_unwritten: bool,
    term: u64,
    now: Nanos,
}

impl World {
    /// Creates two members under the policy for two members.
    fn new() -> Self {
        let now = BEGINNING;
        let roster = vec![member(FIRST), member(DISCONNECTED)];
        let in_force = PolicyRecord {
            version: SMALL,
            places: Some(2),
        };
        let mut world = Self {
            leader: leader(1, &roster, SMALL, in_force, now),
            nodes: (1..=3).map(|number| (number, new_node(number))).collect(),
            roster,
            in_force,
            disconnected: BTreeSet::new(),
            is_unwritten: false,
            term: 1,
            now,
        };
        world.ticks(20);
        assert_eq!(world.leader.pending().count(), 0);
        world
    }

    /// Starts a new leader that has this policy.
    fn take_over(&mut self, knows: PolicyVersion) {
        self.term += 1;
        self.leader = leader(self.term, &self.roster, knows, self.in_force, self.now);
        self.ticks(3);
        assert!(!self.leader.is_campaigning());
    }

    /// Prepares a policy on all connected nodes, so that the leader activates it.
    fn prepare(&mut self, version: PolicyVersion) {
        for (number, node) in &mut self.nodes {
            if !self.disconnected.contains(number) {
                node.prepare_policy(version);
            }
        }
        let (version, policy) = policy(version);
        self.tell(Input::Prepare(version, policy));
        self.ticks(60);
    }

    fn ticks(&mut self, ticks: usize) {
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
                let report = self.nodes[&number].report(self.now, &[]);
                self.tell(Input::FromNode(FromNode::Report(report)));
            }
            self.tell(Input::Tick(Duration::ZERO));
        }
    }

    fn tell(&mut self, input: Input) {
        self.leader.handle(input, self.now);
        while let Some(command) = self.leader.poll_command() {
            match command {
                Command::Send { to, message } => {
                    let number = (1..=3).find(|number| id(*number) == to).unwrap();
                    if !self.disconnected.contains(&number) {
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
                follower::Command::Send(message) => {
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
        let (version, policy) = policy(version);
        self.leader.handle(Input::Policy(version, policy), self.now);
        self.leader.handle(Input::Recorded(self.in_force), self.now);
    }

    fn is_admitted(&self) -> bool {
        self.roster.iter().any(|member| member.node == id(NEWCOMER))
    }
}

fn leader(
    term: u64,
    roster: &[MemberRecord],
    knows: PolicyVersion,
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
            ..TermRecord::NO_LEADER
        },
        adopted: None,
        members: roster.to_vec(),
        policy: policy(knows),
        in_force,
    };
    Leader::new(term_start, TIMING, now)
}

/// Creates a fleet under the larger policy with a disconnected member under the smaller one.
fn with_a_disconnected_member(is_unwritten: bool) -> World {
    let mut world = World::new();
    assert!(!world.is_admitted());
    world.is_unwritten = is_unwritten;
    world.disconnected.insert(DISCONNECTED);
    world.prepare(LARGE);
    assert_eq!(world.leader.policy_version(), LARGE);
    assert!(world.leader.pending().eq([id(DISCONNECTED)]));
    assert!(!world.is_admitted());
    world
}

/// Reconnects the member, and checks that more members are admitted and that the next leader can do
/// the same.
fn reconnects(mut world: World) {
    world.is_unwritten = false;
    world.disconnected.clear();
    world
        .nodes
        .get_mut(&DISCONNECTED)
        .unwrap()
        .prepare_policy(LARGE);
    world.ticks(60);
    assert!(world.is_admitted());
    let settled = PolicyRecord {
        version: LARGE,
        places: Some(8),
    };
    assert_eq!(world.in_force, settled);
}

#[test]
fn a_new_leader_respects_the_smaller_policy_of_a_member() {
    let mut world = with_a_disconnected_member(false);
    let written = PolicyRecord {
        version: LARGE,
        places: Some(2),
    };
    assert_eq!(world.in_force, written);
    world.take_over(LARGE);
    world.ticks(60);
    assert!(!world.is_admitted());
    reconnects(world);
}

/// The previous leader failed before it recorded the new policy, which only the voters store.
#[test]
fn a_new_leader_without_the_latest_policy_respects_it_too() {
    let mut world = with_a_disconnected_member(true);
    world.take_over(SMALL);
    assert_eq!(world.leader.policy_version(), SMALL);
    world.prepare(LARGE);
    assert_eq!(world.leader.policy_version(), LARGE);
    assert!(!world.is_admitted());
    reconnects(world);
}

/// ZooKeeper has an older record, for example after it was restored from a backup.
#[test]
fn a_new_leader_with_a_newer_policy_than_zookeeper_respects_it_too() {
    for places in [Some(2), None] {
        let mut world = with_a_disconnected_member(true);
        world.in_force.places = places;
        world.take_over(LARGE);
        world.ticks(60);
        assert!(!world.is_admitted());
        world.is_unwritten = false;
        world.ticks(60);
        assert_eq!(world.in_force.version, LARGE, "the record is written");
        assert!(!world.is_admitted());
        reconnects(world);
    }
}

/// A leader does not propose under a policy that ZooKeeper records as outdated, even if the voters
/// have lost their registers.
#[test]
fn a_leader_with_an_older_policy_than_zookeeper_waits() {
    let mut world = with_a_disconnected_member(false);
    let voter = FollowerConfig {
        node: id(FIRST),
        incarnation: Incarnation(2),
        term: Term(1),
        abstains_until: Nanos::ZERO,
    };
    let forgetful = Follower::new(voter, LARGE, [], Rules::ALL);
    world.nodes.insert(FIRST, forgetful);
    world.take_over(SMALL);
    assert_eq!(world.leader.committed().0, 0, "nothing is proposed");
    let (version, policy) = policy(LARGE);
    world.tell(Input::Policy(version, policy));
    world.ticks(60);
    assert!(world.leader.committed().0 > 0);
    assert!(!world.is_admitted());
    reconnects(world);
}

/// Nodes that were accepted under one policy may not fit the next one.
#[test]
fn waiting_nodes_ask_again_when_max_members_shrinks() {
    let mut world = with_a_disconnected_member(false);
    world.disconnected.clear();
    world
        .nodes
        .get_mut(&DISCONNECTED)
        .unwrap()
        .prepare_policy(LARGE);
    world.roster.retain(|member| member.node != id(NEWCOMER));
    // The active policy is for two members, and the new leader has not received it yet.
    let small_again = PolicyVersion(3);
    world.in_force = PolicyRecord {
        version: small_again,
        places: Some(8),
    };
    for node in world.nodes.values_mut() {
        node.set_policy(small_again, []);
    }
    world.take_over(LARGE);
    let (version, policy) = policy(small_again);
    world.tell(Input::Policy(version, policy));
    world.ticks(60);
    assert!(world.leader.committed().0 > 0);
    assert!(!world.is_admitted());
}
