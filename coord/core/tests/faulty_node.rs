//! Tests with a faulty node that sends arbitrary messages: the other nodes keep their shares, and
//! the ledger keeps its sums.
//!
//! The node sends messages in its own name only. The transport prevents messages in the names of
//! others.

use std::{collections::BTreeMap, time::Duration};

use proptest::prelude::*;
use weir_coord_core::{
    follower::{Follower, FollowerConfig},
    leader::{Command, Input, Leader, TermStart},
    record::{MemberRecord, PolicyRecord, StoreOutcome, TermRecord},
    rules::Rules,
    timing::Timing,
};
use weir_model::{
    Amount, Generation, HeavyKey, Incarnation, Limit, LimitId, Nanos, NodeId, Policy,
    PolicyVersion, Term, Units, UnitsPerSecond,
    message::{Ack, FromNode, LimitReport, Promise, ProposalId, Refuse, Report, Timestamp, ToNode},
    policy::FleetSettings,
    prefix::Prefix,
    register::{LimitEnvelope, NodeEnvelope, Register},
};

use crate::{limits::limit, node};

const CORRECT_NODES: u128 = 3;
const FAULTY: NodeId = NodeId::from_u128(9);
const RATE: u64 = 30_000;
const BURST: u64 = 3_000;

fn limits() -> Vec<Limit> {
    vec![
        limit("web", RATE, BURST, 10, false),
        limit("rare", 5, 1, 0, true),
        Limit {
            prefers_known: true,
            ..limit("dns", RATE, BURST, 10, false)
        },
    ]
}

struct Fleet {
    leader: Leader,
    nodes: BTreeMap<NodeId, Follower>,
    counted: BTreeMap<NodeId, LimitReport>,
    /// The number of commits sent to the faulty node.
    commits: usize,
    now: Nanos,
}

impl Fleet {
    fn new() -> Self {
        let now = Nanos(1_000_000_000_000);
        let correct = (1..=CORRECT_NODES).map(NodeId::from_u128);
        let ids: Vec<NodeId> = correct.clone().chain([FAULTY]).collect();
        let member = |node: &NodeId| MemberRecord {
            node: *node,
            name: node.to_string(),
            weight: 1,
            floors: Vec::new(),
            is_drained: false,
            is_powered_off: false,
            membership_lease: None,
        };
        let policy = Policy {
            fleet: FleetSettings {
                max_members: 8,
                ..FleetSettings::default()
            },
            limits: limits().into(),
        };
        let term_start = TermStart {
            node: ids[0],
            record: TermRecord {
                term: Term(1),
                ..TermRecord::NO_LEADER
            },
            members: ids.iter().map(member).collect(),
            policy: (PolicyVersion(1), policy),
            in_force: PolicyRecord::settled(PolicyVersion(1)),
        };
        let follower = |node: NodeId| {
            let follower_config = FollowerConfig {
                node,
                incarnation: Incarnation(1),
                term: Term(1),
                abstains_until: Nanos::ZERO,
            };
            let follower = Follower::new(follower_config, PolicyVersion(1), [], Rules::ALL);
            (node, follower)
        };
        Self {
            leader: Leader::new(term_start, Timing::DEFAULT, now),
            nodes: correct.map(follower).collect(),
            counted: BTreeMap::new(),
            commits: 0,
            now,
        }
    }

    /// Handles a message of the faulty node.
    fn receive(&mut self, faulty_message: FromNode) {
        self.leader
            .handle(Input::FromNode(faulty_message), self.now);
        self.perform();
    }

    /// Advances by one tick, in which every correct node has as much traffic as the whole limit.
    fn tick(&mut self) {
        self.now = self.now + Timing::DEFAULT.tick;
        let nodes: Vec<NodeId> = self.nodes.keys().copied().collect();
        for node in nodes {
            let share = self.share(node);
            let held = Amount {
                rate: UnitsPerSecond(share << 10),
                ..Amount::ZERO
            };
            let web = self.counted.entry(node).or_default();
            web.limit = LimitId::of("web");
            web.offered += RATE / 10;
            web.admitted += (share / 10).min(RATE / 10);
            web.dropped = web.offered - web.admitted;
            web.held = held;
            let report = self.nodes[&node].report(self.now, &[*web]);
            let report = Input::FromNode(FromNode::Report(report));
            self.leader.handle(report, self.now);
            self.perform();
        }
        self.leader.handle(Input::Tick(Duration::ZERO), self.now);
        self.perform();
    }

    fn perform(&mut self) {
        while let Some(command) = self.leader.poll_command() {
            match command {
                Command::Send { to, message } => {
                    let is_commit = matches!(message, ToNode::Commit(_));
                    self.commits += usize::from(to == FAULTY && is_commit);
                    if let Some(follower) = self.nodes.get_mut(&to) {
                        follower.handle(message, self.now);
                        self.answers(to);
                    }
                }
                Command::Admit(record) => {
                    let input = Input::Admitted {
                        node: record.node,
                        outcome: StoreOutcome::Committed,
                    };
                    self.leader.handle(input, self.now);
                }
                Command::StepDown(reason) => panic!("the leader stepped down: {reason:?}"),
                _ => {}
            }
            assert_eq!(self.leader.over_budget().count(), 0);
        }
    }

    fn answers(&mut self, node: NodeId) {
        for message in node::answers(self.nodes.get_mut(&node).unwrap(), self.now) {
            self.leader.handle(Input::FromNode(message), self.now);
        }
    }

    /// Returns the share of a node, in tokens per second.
    fn share(&self, node: NodeId) -> u64 {
        let id = LimitId::of("web");
        let held = self.nodes[&node].held().find(|grant| grant.limit == id);
        held.map_or(0, |grant| grant.effective(self.now).rate.0 >> 10)
    }

    fn least_share(&self) -> u64 {
        let nodes = self.nodes.keys();
        nodes.map(|node| self.share(*node)).min().unwrap()
    }
}

fn number() -> impl Strategy<Value = u64> {
    prop_oneof![
        Just(0),
        Just(1),
        Just(u64::MAX),
        Just(u64::MAX - 1),
        Just(1 << 63),
        0..10_000_u64,
        any::<u64>(),
    ]
}

fn amount() -> impl Strategy<Value = Amount> {
    // Only values that the transport accepts.
    (number(), number()).prop_map(|(rate, burst)| Amount {
        rate: UnitsPerSecond(rate.min(UnitsPerSecond::MAX.0)),
        burst: Units(burst.min(Units::MAX.0)),
    })
}

fn known_limit() -> impl Strategy<Value = LimitId> {
    prop_oneof![
        Just(LimitId::of("web")),
        Just(LimitId::of("rare")),
        Just(LimitId::of("dns")),
        number().prop_map(LimitId),
    ]
}

fn row() -> impl Strategy<Value = LimitReport> {
    let counters = (number(), number(), number());
    (known_limit(), counters, amount(), number(), number()).prop_map(
        |(limit, (offered, admitted, dropped), held, expires, usual)| LimitReport {
            limit,
            offered,
            admitted,
            dropped,
            held,
            expires: Nanos(expires),
            usual,
        },
    )
}

fn timestamp() -> impl Strategy<Value = Timestamp> {
    let incarnation = prop_oneof![4 => Just(1), 1 => number()];
    (incarnation, number()).prop_map(|(incarnation, at)| Timestamp {
        incarnation: Incarnation(incarnation),
        at: Nanos(at),
    })
}

fn position() -> impl Strategy<Value = ProposalId> {
    let term = prop_oneof![4 => Just(1), 1 => Just(0)];
    (term, number()).prop_map(|(term, generation)| ProposalId {
        term: Term(term),
        generation: Generation(generation),
    })
}

fn report() -> impl Strategy<Value = FromNode> {
    let heavy = (known_limit(), any::<u32>(), number()).prop_map(|(limit, source, offered)| {
        let key = Prefix::containing(std::net::Ipv4Addr::from(source).into(), 32);
        HeavyKey {
            limit,
            key: key.unwrap(),
            offered: UnitsPerSecond(offered),
        }
    });
    (
        timestamp(),
        position(),
        prop::collection::vec(row(), 0..4),
        prop::collection::vec(heavy, 0..4),
        any::<bool>(),
        prop::option::of(number().prop_map(Duration::from_nanos)),
    )
        .prop_map(|(timestamp, seen, limits, heavy, abstains, period)| {
            FromNode::Report(Report {
                node: FAULTY,
                timestamp,
                // The shell decides which promises of newer terms it accepts.
                promised: Term(1),
                seen,
                policy: PolicyVersion(1),
                prepared: PolicyVersion(1),
                heavy,
                lists: Vec::new(),
                has_open_interface: false,
                abstains,
                is_stopping: false,
                period,
                limits,
                gates: Default::default(),
                health: Default::default(),
            })
        })
}

fn register() -> impl Strategy<Value = Register> {
    (position(), known_limit(), amount(), amount()).prop_map(|(position, limit, amount, floor)| {
        let envelope = LimitEnvelope {
            limit,
            scale: weir_model::Scale { fraction_bits: 10 },
            amount,
            floor,
        };
        Register {
            term: position.term,
            generation: position.generation,
            lease: std::time::Duration::from_secs(3_600),
            policy: PolicyVersion(1),
            nodes: vec![NodeEnvelope {
                node: NodeId::from_u128(1),
                limits: vec![envelope],
            }],
        }
    })
}

fn faulty_message() -> impl Strategy<Value = FromNode> {
    let ack = (number(), position(), any::<[bool; 2]>()).prop_map(|(incarnation, position, is)| {
        FromNode::Ack(Ack {
            node: FAULTY,
            incarnation: Incarnation(incarnation),
            position,
            holds: is[0],
            votes: is[1],
            partitions: Default::default(),
        })
    });
    let promise = (timestamp(), register()).prop_map(|(timestamp, register)| {
        FromNode::Promise(Promise {
            node: FAULTY,
            timestamp,
            term: Term(1),
            abstains: false,
            register: Some(register),
            partitions: None,
        })
    });
    let refuse = number().prop_map(|policy| {
        FromNode::Refuse(Refuse {
            node: FAULTY,
            promised: Term(0),
            leader: None,
            policy: PolicyVersion(policy),
        })
    });
    prop_oneof![6 => report(), 4 => ack, 1 => promise, 1 => refuse]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    /// Whatever the faulty node sends, there is no panic, no budget is exceeded, and no other node
    /// gets less than if the faulty node demanded the whole budget, which it may.
    /// Guarantee 1.
    #[test]
    fn a_faulty_node_gets_at_most_its_own_share(
        faulty_messages in prop::collection::vec(prop::collection::vec(faulty_message(), 0..6), 1..40),
    ) {
        let mut fleet = Fleet::new();
        for _ in 0..10 {
            fleet.tick();
        }
        for faulty_messages in faulty_messages {
            for faulty_message in faulty_messages {
                fleet.receive(faulty_message);
            }
            fleet.tick();
        }
        // Grants settle, while the faulty node continues to demand the whole budget.
        for _ in 0..60 {
            fleet.tick();
        }
        let part = RATE / (CORRECT_NODES as u64 + 1);
        let least = fleet.least_share();
        prop_assert!(least * 100 >= part * 97, "{least} of {part}");
    }
}

/// An acknowledgement of a future proposal must be ignored. Otherwise it would count as a vote for
/// every later proposal.
#[test]
fn acknowledgements_of_future_proposals_are_ignored() {
    let mut fleet = Fleet::new();
    let report = |at: u64, offered: u64| {
        let row = LimitReport {
            limit: LimitId::of("web"),
            offered,
            admitted: offered,
            ..LimitReport::default()
        };
        FromNode::Report(Report {
            node: FAULTY,
            timestamp: Timestamp {
                incarnation: Incarnation(1),
                at: Nanos(at),
            },
            promised: Term(1),
            seen: ProposalId::default(),
            policy: PolicyVersion(1),
            prepared: PolicyVersion(1),
            heavy: Vec::new(),
            lists: Vec::new(),
            has_open_interface: false,
            is_stopping: false,
            abstains: false,
            period: None,
            limits: vec![row],
            gates: Default::default(),
            health: Default::default(),
        })
    };
    let acknowledge = |generation| {
        FromNode::Ack(Ack {
            node: FAULTY,
            incarnation: Incarnation(1),
            position: ProposalId {
                term: Term(1),
                generation: Generation(generation),
            },
            holds: true,
            votes: true,
            partitions: Default::default(),
        })
    };
    let mut commits = [0, 0];
    for tick in 1..60 {
        fleet.receive(report(tick * 100_000_000, tick * RATE));
        fleet.tick();
        for generation in 1..=fleet.leader.committed().0 {
            fleet.receive(acknowledge(generation));
        }
        if tick == 30 {
            commits[0] = core::mem::take(&mut fleet.commits);
            fleet.receive(acknowledge(u64::MAX));
        }
    }
    commits[1] = fleet.commits;
    assert!(
        commits[0] > 0 && commits[1] > 0,
        "{commits:?}: commits are sent before and after it"
    );
}
