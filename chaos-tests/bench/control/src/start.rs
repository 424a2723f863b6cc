//! Initial state of a fleet, for both kinds of connections.

use std::collections::BTreeSet;

use weir_coord_core::{
    follower::{Follower, FollowerConfig},
    leader::TermStart,
    record::{MemberRecord, PolicyRecord, ReservedFloor, TermRecord},
    rules::Rules,
    voters::choose_voters,
};
use weir_model::{
    Amount, Incarnation, Nanos, NodeId, Policy, PolicyVersion, Term, Units, UnitsPerSecond,
    policy::FleetSettings,
};
use weir_sim::limit::{SCALE, amount, limit};

const VERSION: PolicyVersion = PolicyVersion(1);
/// Rate of every limit for each node, in packets a second.
const RATE_PER_NODE: u64 = 10_000;

/// A fleet before its first tick. The first node leads.
pub(crate) struct InitialFleet {
    pub(crate) policy: Policy,
    pub(crate) nodes: Vec<NodeId>,
    pub(crate) voters: Vec<NodeId>,
}

impl InitialFleet {
    pub(crate) fn new(nodes: usize, limits: usize) -> Self {
        let nodes: Vec<NodeId> = (1..=nodes as u128).map(NodeId::from_u128).collect();
        let everybody: BTreeSet<NodeId> = nodes.iter().copied().collect();
        Self {
            policy: policy(nodes.len(), limits),
            voters: choose_voters(&everybody, &[]),
            nodes,
        }
    }

    pub(crate) fn term_start(&self) -> TermStart {
        let members = self.nodes.iter().map(|id| member(*id, &self.policy));
        TermStart {
            node: self.nodes[0],
            record: TermRecord {
                term: Term(1),
                voters: self.voters.clone(),
                ..TermRecord::NO_LEADER
            },
            members: members.collect(),
            policy: (VERSION, self.policy.clone()),
            in_force: PolicyRecord::settled(VERSION),
        }
    }

    /// Returns one follower for each node.
    pub(crate) fn followers(&self) -> impl Iterator<Item = Follower> {
        self.nodes.iter().map(|node| {
            let follower_config = FollowerConfig {
                node: *node,
                incarnation: Incarnation(1),
                term: Term(1),
                abstains_until: Nanos::ZERO,
            };
            Follower::new(follower_config, VERSION, [], Rules::ALL)
        })
    }
}

fn policy(nodes: usize, limits: usize) -> Policy {
    let nodes = nodes as u64;
    let rate = RATE_PER_NODE * nodes;
    // All floors together have one percent of the rate. Each has a burst of one packet.
    let floor = Amount {
        rate: UnitsPerSecond((rate << SCALE.fraction_bits) / 100 / nodes),
        burst: Units(1 << SCALE.fraction_bits),
    };
    let limits: Vec<_> = (0..limits)
        .map(|number| limit(&format!("limit-{number}"), rate, rate / 10, floor))
        .collect();
    debug_assert_eq!(limits[0].budget, amount(rate, rate / 10));
    Policy {
        fleet: FleetSettings {
            max_members: u32::try_from(nodes).unwrap_or(u32::MAX),
            ..FleetSettings::default()
        },
        limits: limits.into(),
    }
}

fn member(node: NodeId, policy: &Policy) -> MemberRecord {
    let floors = policy.limits.iter().map(|limit| ReservedFloor {
        limit: limit.id,
        scale: limit.scale,
        amount: limit.floor,
    });
    MemberRecord {
        node,
        name: node.to_string(),
        weight: 1,
        floors: floors.collect(),
        is_drained: false,
        is_powered_off: false,
        membership_lease: None,
    }
}
