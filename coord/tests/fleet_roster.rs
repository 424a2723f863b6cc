//! Membership as a leader sees it, for different orders of events from ZooKeeper.
//! Guarantee 6.

use weir_coord::{
    fleet::Fleet,
    zookeeper::{Event, Events},
};
use weir_coord_core::{record::Roster, trial::Trial};
use weir_model::{Nanos, NodeId, PolicyVersion};

use crate::support::{
    id,
    leading::{BEGIN, TIMING, leading, policy, report},
    member,
};

/// A policy with more room than the previous one, [`PolicyVersion`] 1.
const CHANGE: PolicyVersion = PolicyVersion(2);

fn roster(version: i32, numbers: &[u128]) -> Roster {
    Roster {
        version,
        members: numbers.iter().map(|number| member(*number)).collect(),
    }
}

/// The watch reads the roster host by host, while a take-over reads it too, so the older listing
/// may arrive last. Its removed members would get their floors a second time.
/// Guarantee 1.
#[tokio::test]
async fn a_listing_older_than_the_take_over_restores_no_member() {
    let (mut fleet, _events) = leading(roster(6, &[1, 2]), policy(8));
    let members = |fleet: &Fleet| -> Vec<NodeId> {
        let leader = fleet.leader().expect("it leads");
        let view = leader.view(BEGIN);
        view.into_iter().map(|member| member.record.node).collect()
    };
    assert_eq!(members(&fleet), [id(1), id(2)]);
    fleet.handle_event(Event::Members(roster(5, &[1, 2, 3])), BEGIN);
    assert_eq!(members(&fleet), [id(1), id(2)], "3 was removed since");
    fleet.handle_event(Event::Members(roster(7, &[1, 2, 4])), BEGIN);
    assert_eq!(members(&fleet), [id(1), id(2), id(4)]);
}

/// Returns true if host 2 is admitted within two seconds. With room for two members host 3 is then
/// refused.
fn is_let_in(fleet: &mut Fleet, begin: Nanos) -> bool {
    for tick in 0..20 {
        let now = begin + TIMING.tick * tick;
        fleet.handle_message(report(2, now), now);
    }
    fleet.leader().expect("it leads").rejects_join(id(3))
}

/// A leader that has activated a change on trial, which makes room for host 2.
fn on_trial() -> (Fleet, Events) {
    let (mut fleet, events) = leading(roster(1, &[1]), policy(1));
    fleet.prepare_policy(CHANGE, policy(2), BEGIN);
    let leader = fleet.leader().expect("it leads");
    assert_eq!(leader.policy_version(), CHANGE, "the change is active");
    assert!(
        !is_let_in(&mut fleet, BEGIN),
        "ZooKeeper does not have it yet"
    );
    let trial = Trial {
        version: CHANGE,
        fallback: PolicyVersion(1),
        left_ms: 60_000,
    };
    fleet.set_policy(CHANGE, policy(2), at(20));
    assert!(
        !is_let_in_at_once(&mut fleet, at(21)),
        "it has just changed"
    );
    fleet.handle_event(Event::Trial(Some(trial)), at(22));
    assert!(!is_let_in(&mut fleet, at(22)), "it may be rolled back");
    (fleet, events)
}

fn is_let_in_at_once(fleet: &mut Fleet, now: Nanos) -> bool {
    fleet.handle_message(report(2, now), now);
    fleet.leader().expect("it leads").rejects_join(id(3))
}

fn at(tick: u32) -> Nanos {
    BEGIN + TIMING.tick * tick
}

/// The previous policy may allow fewer members than the change. A rollback would then wait until
/// some have left, possibly for ever.
#[tokio::test]
async fn no_host_is_admitted_during_a_trial() {
    let (mut fleet, _events) = on_trial();
    fleet.handle_event(Event::Trial(None), at(50));
    assert!(is_let_in(&mut fleet, at(50)), "it is confirmed");
}

#[tokio::test]
async fn no_host_is_admitted_during_a_rollback() {
    let (mut fleet, _events) = on_trial();
    // The events are separate, and may arrive in any order.
    fleet.handle_event(Event::Trial(None), at(50));
    assert!(!is_let_in_at_once(&mut fleet, at(51)));
    let restored = PolicyVersion(3);
    fleet.prepare_policy(restored, policy(1), at(52));
    let leader = fleet.leader().expect("it leads");
    assert_eq!(leader.policy_version(), restored, "the rollback is active");
}
