//! A leading host without ZooKeeper, whose events are simulated.

use weir_coord::{
    fleet::Fleet,
    zookeeper::{self, Event, Events},
};
use weir_coord_core::{
    member::Inherited,
    record::{LiveNode, PolicyRecord, Roster, TermRecord},
    timing::Timing,
};
use weir_model::{
    Incarnation, Nanos, Policy, PolicyVersion, Term,
    message::{FromNode, ProposalId, Report, Timestamp},
    policy::FleetSettings,
};

use super::{SESSION, first_host, id, live, settings};

pub const TIMING: Timing = Timing::DEFAULT;
pub const BEGIN: Nanos = Nanos(1_000_000_000_000);

/// Returns a policy with `max_members`.
pub fn policy(max_members: u32) -> Policy {
    Policy {
        fleet: FleetSettings {
            max_members,
            ..FleetSettings::default()
        },
        ..Policy::default()
    }
}

/// Returns host 1 as the leader. It never connects to ZooKeeper.
pub fn leading(members: Roster, policy: Policy) -> (Fleet, Events) {
    let (zookeeper, events) = zookeeper::spawn(settings("127.0.0.1:1", SESSION), live(1));
    let mut fleet = first_host(zookeeper);
    fleet.set_policy(PolicyVersion(1), policy, BEGIN);
    let incarnation = Incarnation(1);
    let running = |number| LiveNode {
        record: live(number),
        incarnation,
    };
    let record = TermRecord {
        term: Term(1),
        leader: Some(id(1)),
        ..TermRecord::NO_LEADER
    };
    for event in [
        Event::Registered { incarnation },
        Event::Live((1..=3).map(running).collect()),
        Event::TakenOver {
            record,
            inherited: Inherited {
                roster: members,
                in_force: PolicyRecord::settled(PolicyVersion(1)),
                partitions: None,
            },
        },
    ] {
        fleet.handle_event(event, BEGIN);
    }
    assert!(fleet.leader().is_some());
    (fleet, events)
}

pub fn report(number: u128, now: Nanos) -> FromNode {
    FromNode::Report(Report {
        node: id(number),
        timestamp: Timestamp {
            incarnation: Incarnation(1),
            at: now,
        },
        promised: Term(1),
        seen: ProposalId::default(),
        policy: PolicyVersion(1),
        prepared: PolicyVersion(1),
        abstains: false,
        is_stopping: false,
        period: None,
        limits: Vec::new(),
        heavy: Vec::new(),
        lists: Vec::new(),
        has_open_interface: false,
        gates: Default::default(),
        health: Default::default(),
    })
}
