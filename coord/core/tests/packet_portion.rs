//! A region's portion of the packet limits holds only after rule 11, *cut*.

use weir_coord_core::leader::{Input, PortionDelay};
use weir_model::{Amount, Limit, Policy, PolicyVersion, policy::FleetSettings};

use crate::{
    fleet::{
        id,
        world::{DISCONNECTED, FIRST, World},
    },
    limits::limit,
};

const LOWERED: PolicyVersion = PolicyVersion(2);
const NOTHING: PolicyVersion = PolicyVersion(3);
const RAISED: PolicyVersion = PolicyVersion(4);
const REGIONAL: PolicyVersion = PolicyVersion(5);

fn policy(version: PolicyVersion) -> (PolicyVersion, Policy) {
    let (name, percent) = match version {
        LOWERED => ("world", 20),
        NOTHING => ("world", 0),
        REGIONAL => ("fleet", 0),
        _ => ("world", 60),
    };
    let limit = Limit {
        is_worldwide: name == "world",
        ..limit(name, 1_000, 100, 10, false)
    };
    let policy = Policy {
        fleet: FleetSettings {
            max_members: 2,
            ..FleetSettings::default()
        },
        limits: vec![limit].into(),
    };
    (version, policy.with_portion(percent))
}

fn waits_for_member() -> Result<(), PortionDelay> {
    Err(PortionDelay::Members(vec![id(DISCONNECTED)]))
}

#[test]
fn a_lowered_portion_waits_for_zookeeper_and_for_every_member() {
    let mut world = World::new(policy);
    assert_eq!(world.leader.check_portion(60), Ok(()));
    assert_eq!(world.leader.check_portion(59), Err(PortionDelay::Larger));

    world.disconnected.insert(DISCONNECTED);
    world.is_unwritten = true;
    world.prepare(LOWERED);
    assert_eq!(
        world.leader.check_portion(20),
        Err(PortionDelay::Unrecorded)
    );
    world.is_unwritten = false;
    world.ticks(60);
    assert_eq!(world.leader.check_portion(20), waits_for_member());
    world.take_over(LOWERED);
    assert_eq!(world.leader.check_portion(20), waits_for_member());

    world.disconnected.clear();
    world.prepare(LOWERED);
    assert_eq!(world.leader.check_portion(20), Ok(()));
}

#[test]
fn no_portion_holds_until_a_larger_one_is_prepared() {
    let mut world = World::new(policy);
    world.prepare(NOTHING);
    assert_eq!(world.leader.check_portion(0), Ok(()));
    let (version, raised) = policy(RAISED);
    assert_eq!(
        world.leader.envelope(id(FIRST), raised.limits[0].id),
        Amount::ZERO
    );

    world.tell(Input::Prepare(version, raised));
    assert_eq!(world.leader.check_portion(0), Err(PortionDelay::Larger));
}

#[test]
fn an_absent_member_matters_only_if_it_may_have_a_worldwide_limit() {
    let mut world = World::new(policy);
    world.disconnected.insert(DISCONNECTED);
    world.prepare(REGIONAL);
    world.take_over(REGIONAL);
    assert_eq!(world.leader.check_portion(20), waits_for_member());

    let mut world = World::new(|version| (version, policy(REGIONAL).1));
    world.disconnected.insert(DISCONNECTED);
    world.take_over(PolicyVersion(1));
    assert_eq!(world.leader.check_portion(20), Ok(()));
}
