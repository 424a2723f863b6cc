//! The limits of earlier policies leave the roster, the ledger and the registers, but not before rule 11, *cut*.

use weir_model::{LimitId, Policy, PolicyVersion, policy::FleetSettings};

use crate::{
    fleet::world::{DISCONNECTED, World},
    limits::limit,
};

const LIMITS: usize = 40;

/// Returns a policy with names that no other version has.
fn policy(version: PolicyVersion) -> (PolicyVersion, Policy) {
    let named = |number| limit(&format!("{version}-{number}"), 1_000, 100, 10, false);
    let policy = Policy {
        fleet: FleetSettings {
            max_members: 2,
            ..FleetSettings::default()
        },
        limits: Vec::from_iter((0..LIMITS).map(named)).into(),
    };
    (version, policy)
}

fn first_limit() -> LimitId {
    policy(PolicyVersion(1)).1.limits[0].id
}

fn floors(world: &World) -> Vec<usize> {
    Vec::from_iter(world.roster.iter().map(|member| member.floors.len()))
}

#[test]
fn a_few_former_limits_stay_and_many_go() {
    let mut world = World::new(policy);
    world.prepare(PolicyVersion(2));
    assert_eq!(floors(&world), [2 * LIMITS; 2]);

    world.prepare(PolicyVersion(3));

    assert_eq!(floors(&world), [LIMITS; 2]);
    assert_eq!(world.leader.scale(first_limit()), None);
    world.take_over(PolicyVersion(3));
    assert_eq!(world.leader.scale(first_limit()), None, "a register has it");
}

#[test]
fn they_stay_while_a_member_may_spend_their_floors() {
    let mut world = World::new(policy);
    world.disconnected.insert(DISCONNECTED);
    world.prepare(PolicyVersion(2));
    world.prepare(PolicyVersion(3));
    assert_eq!(floors(&world), [3 * LIMITS; 2]);
    assert!(world.leader.scale(first_limit()).is_some());

    world.disconnected.clear();
    world.prepare(PolicyVersion(3));

    assert_eq!(floors(&world), [LIMITS; 2]);
}
