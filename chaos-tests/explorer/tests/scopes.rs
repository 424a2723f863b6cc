//! A short check of every scope; `cargo xtask model` goes further.
//! Guarantee 1.

use weir_model_check::{
    action::Action,
    catalogue::{COMPLETE_SCOPES, RANDOM_WALK_SCOPES},
    explore::{Bounds, explore},
    gates::{HandOverScope, explore_hand_over},
    scope::{InitialState, Scope},
    start::settled,
    store::{NetworkMessage, Outcome, Store},
    trace::readable,
    walk::walk,
    world::World,
};

const BOUNDS: Bounds = Bounds {
    states: 1_000_000,
    bytes: 1 << 26,
};

#[test]
fn every_order_of_a_take_over_keeps_the_invariants() {
    let scope = COMPLETE_SCOPES[0].clone();
    let mut store = Store::new(scope);
    let explored = explore(&mut store, BOUNDS);
    if let Some(violation) = &explored.violation {
        panic!("{}", readable(&mut store, violation));
    }
    assert!(explored.is_complete);
    assert!(explored.states > 10_000, "{} states", explored.states);
}

#[test]
fn every_order_of_a_hand_over_keeps_one_owner() {
    let scope = HandOverScope {
        commits: 1,
        ..HandOverScope::FULL
    };
    let explored = explore_hand_over(scope, None);
    assert_eq!(explored.violation, None);
    assert!(explored.states > 1_000, "{} states", explored.states);
}

#[test]
fn random_steps_keep_the_invariants() {
    for scope in RANDOM_WALK_SCOPES {
        let walked = walk(&scope, 50_000, 7);
        assert!(
            walked.violation.is_none(),
            "{}:\n{}",
            scope.name,
            walked.trace
        );
    }
}

fn perform(world: &mut World, action: Action, store: &mut Store) {
    let (next, broken) = world.after(action, store).expect("the action is possible");
    assert_eq!(broken, None);
    *world = next;
}

/// A majority of restarted voters loses the register together with its policy. So a cut is complete only
/// after ZooKeeper has the new policy.
#[test]
fn a_cut_is_complete_only_after_zookeeper_has_the_policy() {
    let scope = RANDOM_WALK_SCOPES
        .into_iter()
        .find(|scope| scope.initial_state == InitialState::PolicyUnwritten)
        .expect("the catalogue has this scope");
    let mut store = Store::new(Scope {
        promises_early: true,
        ..scope.clone()
    });
    let world = settled(&mut store);
    assert_eq!(world.promised, 1, "all hosts have acknowledged the policy");

    let mut store = Store::new(scope);
    let mut world = settled(&mut store);
    assert_eq!(world.promised, 0);
    let writes = world.in_flight().to_vec();
    let write = writes
        .into_iter()
        .find(|wire| matches!(store.in_flight.at(*wire), NetworkMessage::Write { .. }))
        .expect("a write of the policy is in flight");
    perform(
        &mut world,
        Action::Write(write, Outcome::Applied),
        &mut store,
    );
    assert_eq!(
        world.promised, 0,
        "the leader has not read the active policy yet"
    );
    perform(&mut world, Action::LeadReadsPolicy(0), &mut store);
    assert_eq!(world.promised, 1);
}
