//! The start of a test fleet: members, a leader, and nodes in their first incarnation.

pub(crate) mod world;

use weir_coord_core::{
    follower::{Follower, FollowerConfig},
    leader::{Leader, TermStart},
    record::{MemberRecord, PolicyRecord, TermRecord},
    rules::Rules,
    timing::Timing,
};
use weir_model::{
    Incarnation, Limit, Nanos, NodeId, Policy, PolicyVersion, Term, policy::FleetSettings,
};

pub(crate) const TIMING: Timing = Timing::DEFAULT;
/// The time at which a test starts.
pub(crate) const BEGINNING: Nanos = Nanos(1_000_000_000_000);

pub(crate) fn id(number: usize) -> NodeId {
    NodeId::from_u128(number as u128)
}

/// A member without floors.
pub(crate) fn member(number: usize) -> MemberRecord {
    MemberRecord {
        node: id(number),
        name: number.to_string(),
        weight: 1,
        floors: Vec::new(),
        is_drained: false,
        is_powered_off: false,
        membership_lease: None,
    }
}

/// Creates a leader of these members, under a policy with one limit.
pub(crate) fn leader(
    number_and_term: (usize, u64),
    voters: impl IntoIterator<Item = usize>,
    members: Vec<MemberRecord>,
    limit: Limit,
    now: Nanos,
) -> Leader {
    leader_with(TIMING, number_and_term, voters, members, limit, now)
}

/// Does the same with another timing.
pub(crate) fn leader_with(
    timing: Timing,
    (number, term): (usize, u64),
    voters: impl IntoIterator<Item = usize>,
    members: Vec<MemberRecord>,
    limit: Limit,
    now: Nanos,
) -> Leader {
    let voters: Vec<NodeId> = voters.into_iter().map(id).collect();
    let policy = Policy {
        fleet: FleetSettings {
            max_members: 8,
            ..FleetSettings::default()
        },
        limits: vec![limit].into(),
    };
    let term_start = TermStart {
        node: id(number),
        record: TermRecord {
            term: Term(term),
            leader: Some(id(number)),
            voters: voters.clone(),
            lease: timing.lease,
            ..TermRecord::NO_LEADER
        },
        members,
        policy: (PolicyVersion(1), policy),
        in_force: PolicyRecord::settled(PolicyVersion(1)),
    };
    Leader::new(term_start, timing, now)
}

/// Creates a node in its first incarnation.
pub(crate) fn new_node(number: usize) -> Follower {
    let follower_config = FollowerConfig {
        node: id(number),
        incarnation: Incarnation(1),
        term: Term(1),
        abstains_until: Nanos::ZERO,
    };
    Follower::new(follower_config, PolicyVersion(1), [], Rules::ALL)
}
