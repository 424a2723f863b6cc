//! Tests of rule 12, *policy*. A member's unleased share of a strict key is one part of
//! `max_members`; it does not end and is not in the ledger. So a new leader has to respect earlier
//! policies with a smaller `max_members` like its predecessor.
//! Guarantee 1.

use weir_coord_core::{
    follower::{Follower, FollowerConfig},
    leader::Input,
    record::PolicyRecord,
    rules::Rules,
};
use weir_model::{
    Incarnation, Limit, Nanos, Policy, PolicyVersion, Term,
    policy::{FleetSettings, Key},
};

use crate::{
    fleet::{
        id,
        world::{DISCONNECTED, FIRST, NEWCOMER, World},
    },
    limits::limit,
};

const SMALL: PolicyVersion = PolicyVersion(1);
const LARGE: PolicyVersion = PolicyVersion(2);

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

/// Creates a fleet under the larger policy with a disconnected member under the smaller one.
fn with_a_disconnected_member(is_unwritten: bool) -> World {
    let mut world = World::new(policy);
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
