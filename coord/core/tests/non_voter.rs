//! Tests of rule 6, *take-over*: only promises of voters count. A register from another node could
//! hide grants, or contain invented ones.

use std::time::Duration;

use weir_coord_core::{leader::Input, record::Register};
use weir_model::{
    Amount, Generation, Incarnation, PolicyVersion, Term,
    message::{FromNode, Promise, Timestamp},
    register::{LimitEnvelope, NodeEnvelope},
};

use crate::successive_leaders::{FIRST, NON_VOTER, SECOND, TIMING, World, id, the_limit};

/// Starts a take-over while the first leader's grants use the whole budget. A non-voter answers
/// first, with this register.
fn taken_over(register: Register) -> World {
    let mut world = World::new();
    world.begin();
    world.cut = vec![FIRST];
    world.take_over();
    let message = FromNode::Promise(Promise {
        node: id(NON_VOTER),
        timestamp: Timestamp {
            incarnation: Incarnation(1),
            at: world.now,
        },
        term: Term(2),
        abstains: false,
        register: Some(register),
        partitions: None,
    });
    world.tell(SECOND, Input::FromNode(message));
    assert!(world.leaders[&SECOND].is_campaigning());
    world.tick(SECOND);
    assert!(!world.leaders[&SECOND].is_campaigning());
    world
}

/// Returns an invented register that is newer than that of any voter.
fn made_up() -> Register {
    Register {
        term: Term(1),
        generation: Generation(u64::MAX),
        lease: TIMING.lease,
        policy: PolicyVersion(1),
        nodes: Vec::new(),
    }
}

#[test]
fn a_register_of_a_non_voter_hides_no_grants() {
    let mut world = taken_over(made_up());
    for _ in 0..30 {
        world.expect_no_more_than_the_budget();
        world.next_tick(SECOND);
    }
}

#[test]
fn a_register_of_a_non_voter_blocks_no_budget() {
    let everything = LimitEnvelope {
        limit: the_limit().id,
        scale: the_limit().scale,
        amount: the_limit().budget,
        floor: Amount::ZERO,
    };
    let mut world = taken_over(Register {
        lease: Duration::from_secs(1 << 32),
        nodes: vec![NodeEnvelope {
            node: id(99),
            limits: vec![everything],
        }],
        ..made_up()
    });
    for _ in 0..100 {
        world.next_tick(SECOND);
    }
    let budget = the_limit().budget.rate.0;
    let in_use = world.in_use();
    assert!(
        in_use > budget / 2,
        "{} % of the budget",
        in_use * 100 / budget
    );
}

#[test]
fn a_policy_version_of_a_non_voter_is_ignored() {
    let mut world = taken_over(Register {
        policy: PolicyVersion(u64::MAX),
        ..made_up()
    });
    for _ in 0..100 {
        world.next_tick(SECOND);
    }
    let committed = world.leaders[&SECOND].committed();
    assert!(committed > Generation(0), "nothing is proposed");
}
