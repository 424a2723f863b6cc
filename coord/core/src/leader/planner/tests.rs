//! Tests that a leader with cached plans behaves like one that plans every limit each time.

use alloc::{format, vec, vec::Vec};
use core::time::Duration;

use proptest::prelude::*;
use weir_model::{
    Amount, HeavyKey, HotKey, Incarnation, Limit, Nanos, NodeId, Policy, PolicyVersion, Scale,
    Term, Units, UnitsPerSecond,
    message::{Ack, FromNode, LimitReport},
    policy::{FleetSettings, Key, PartsPerMillion, Promise},
    prefix::Prefix,
};

use super::PlanCache;
use crate::{
    follower::{Command as NodeCommand, Follower, FollowerConfig},
    leader::{Command, Input, Leader, TermStart, voters::Voters},
    record::{MemberRecord, PolicyRecord, StoreOutcome, TermRecord},
    rules::Rules,
    slots::Cached,
    timing::Timing,
};

const NODES: usize = 5;

/// An event in the simulated fleet.
#[derive(Clone, Debug)]
enum Event {
    /// Advances the time, in milliseconds, and the leader's tick.
    Tick(u64),
    /// Adds these tokens to a node's counters of each limit, and sends a report.
    Report(usize, [u64; 3]),
    /// Sets the usual rate in a node's later reports, in tokens per second.
    Usual(usize, u64),
    /// Reports these tokens per second for each of three keys.
    Heavy(usize, [u64; 3]),
    /// Starts or stops dropping a node's answers.
    ToggleAnswers(usize),
    Drain(usize, bool),
    Remove(usize),
    Join(usize),
    /// Activates a policy with these budgets, in tokens per second; no limit where it is 0.
    Policy([u64; 3]),
}

fn event() -> impl Strategy<Value = Event> {
    let node = 0..NODES;
    let budget = prop_oneof![Just(0_u64), 100_u64..50_000];
    prop_oneof![
        8 => (1_u64..250).prop_map(Event::Tick),
        12 => (node.clone(), prop::array::uniform3(0_u64..3_000))
            .prop_map(|(node, counts)| Event::Report(node, counts)),
        4 => (node.clone(), prop::array::uniform3(0_u64..3_000))
            .prop_map(|(node, offered)| Event::Heavy(node, offered)),
        2 => (node.clone(), 0_u64..20_000).prop_map(|(node, usual)| Event::Usual(node, usual)),
        1 => node.clone().prop_map(Event::ToggleAnswers),
        1 => (node.clone(), any::<bool>()).prop_map(|(node, is)| Event::Drain(node, is)),
        1 => node.clone().prop_map(Event::Remove),
        1 => node.prop_map(Event::Join),
        1 => prop::array::uniform3(budget).prop_map(Event::Policy),
    ]
}

/// Creates a limit. Number 0 prefers known sources, number 1 is elastic, hosts take turns at number 2, and a
/// rate that is a multiple of 3 has finer units.
pub(in crate::leader) fn limit(number: usize, rate: u64) -> Limit {
    let name = format!("limit-{number}");
    let scale = Scale {
        fraction_bits: if rate.is_multiple_of(3) { 12 } else { 10 },
    };
    let amount = |rate: u64, burst: u64| Amount {
        rate: UnitsPerSecond(rate << scale.fraction_bits),
        burst: Units(burst << scale.fraction_bits),
    };
    let has_floors = number != 2;
    let burst = if has_floors { rate / 5 + 10 } else { 2 };
    Limit {
        floor: if has_floors {
            amount(rate / 100, 1)
        } else {
            Amount::ZERO
        },
        prefers_known: number == 0,
        promise: if number == 1 {
            Promise::Elastic
        } else {
            Promise::Strict
        },
        excess: (number == 1).then_some(PartsPerMillion(100_000)),
        ..Limit::strict(&name, scale, amount(rate, burst))
    }
}

/// Creates a strict or an elastic keyed limit.
fn keyed(promise: Promise, rate: u64) -> Limit {
    let limit = limit(if promise == Promise::Strict { 3 } else { 4 }, rate);
    let part = |amount: Amount, parts: u64| Amount {
        rate: UnitsPerSecond(amount.rate.0 / parts),
        burst: Units(amount.burst.0 / parts),
    };
    let parts = if promise == Promise::Strict { 10 } else { 1 };
    Limit {
        per: Some(Key::default()),
        floor: part(limit.budget, parts),
        promise,
        excess: (promise == Promise::Elastic).then_some(PartsPerMillion(100_000)),
        ..limit
    }
}

fn keys() -> [HotKey; 3] {
    let key = |limit: &Limit, last: u8| {
        let key = Prefix::containing([198, 18, 0, last].into(), 32).unwrap();
        HotKey::new(limit, key)
    };
    let (strict, elastic) = (keyed(Promise::Strict, 900), keyed(Promise::Elastic, 900));
    [key(&strict, 1), key(&strict, 2), key(&elastic, 1)]
}

fn policy(budgets: [u64; 3]) -> Policy {
    let limits = (0..).zip(budgets).filter(|(_, rate)| *rate > 0);
    Policy {
        fleet: FleetSettings {
            max_members: 5,
            ..FleetSettings::default()
        },
        limits: limits
            .map(|(number, rate)| limit(number, rate))
            .chain([keyed(Promise::Strict, 900), keyed(Promise::Elastic, 900)])
            .collect(),
    }
}

fn member(node: usize) -> MemberRecord {
    MemberRecord {
        node: NodeId::from_u128(node as u128),
        name: format!("{node}"),
        weight: 1 + u32::try_from(node).unwrap(),
        floors: Vec::new(),
        is_drained: false,
        is_powered_off: false,
        membership_lease: None,
    }
}

/// Two leaders with the same inputs. Only the commands of the first are performed.
struct Pair {
    leader: Leader,
    uncached: Leader,
    followers: Vec<Follower>,
    counts: Vec<[u64; 3]>,
    usual_rates: Vec<u64>,
    drops_answers: Vec<bool>,
    version: PolicyVersion,
    now: Nanos,
    /// True if the second leader drops its caches before each input.
    drops_caches: bool,
}

impl Pair {
    fn new() -> Self {
        let now = Nanos(1_000_000_000_000);
        let version = PolicyVersion(1);
        let term_start = TermStart {
            node: NodeId::from_u128(0),
            record: TermRecord {
                term: Term(1),
                ..TermRecord::NO_LEADER
            },
            members: (0..NODES - 1).map(member).collect(),
            policy: (version, policy([10_000, 300, 3])),
            in_force: PolicyRecord::settled(version),
        };
        let leader = Leader::new(term_start, Timing::DEFAULT, now);
        let follower = |node: usize| {
            let follower_config = FollowerConfig {
                node: NodeId::from_u128(node as u128),
                incarnation: Incarnation(1),
                term: Term(1),
                abstains_until: Nanos::ZERO,
            };
            Follower::new(follower_config, version, [], Rules::ALL)
        };
        Self {
            uncached: leader.clone(),
            leader,
            followers: (0..NODES).map(follower).collect(),
            counts: vec![[0; 3]; NODES],
            usual_rates: vec![0; NODES],
            drops_answers: vec![false; NODES],
            version,
            now,
            drops_caches: true,
        }
    }

    fn apply(&mut self, event: Event) {
        match event {
            Event::Tick(ms) => {
                self.now = Nanos(self.now.0 + ms * 1_000_000);
                self.tell(Input::Tick(Duration::ZERO));
            }
            Event::Report(node, more) => {
                for (count, more) in self.counts[node].iter_mut().zip(more) {
                    *count += more;
                }
                let count = |(number, count): (usize, &u64)| LimitReport {
                    limit: limit(number, 1).id,
                    offered: *count,
                    admitted: *count / 2,
                    dropped: *count - *count / 2,
                    usual: self.usual_rates[node],
                    ..LimitReport::default()
                };
                let mut counts: Vec<_> = (0..).zip(&self.counts[node]).map(count).collect();
                for hot in self.followers[node].hot() {
                    counts.push(LimitReport {
                        limit: hot.id,
                        ..counts[0]
                    });
                }
                let report = self.followers[node].report(self.now, &counts);
                self.tell(Input::FromNode(FromNode::Report(report)));
            }
            Event::Heavy(node, offered) => {
                let mut report = self.followers[node].report(self.now, &[]);
                let heavy = keys()
                    .into_iter()
                    .zip(offered)
                    .map(|(hot, offered)| HeavyKey {
                        limit: hot.limit,
                        key: hot.key,
                        offered: UnitsPerSecond(offered << 10),
                    });
                report.heavy = heavy.filter(|heavy| heavy.offered.0 > 0).collect();
                self.tell(Input::FromNode(FromNode::Report(report)));
            }
            Event::Usual(node, usual) => self.usual_rates[node] = usual,
            Event::ToggleAnswers(node) => self.drops_answers[node] ^= true,
            Event::Drain(node, is_drained) => {
                let node = member(node).node;
                self.tell(Input::Drain { node, is_drained });
            }
            Event::Remove(node) => self.tell(Input::Remove {
                node: member(node).node,
                is_powered_off: false,
            }),
            Event::Join(node) => self.tell(Input::Join(member(node))),
            Event::Policy(budgets) => {
                self.version = PolicyVersion(self.version.0 + 1);
                for follower in &mut self.followers {
                    follower.set_policy(self.version, []);
                }
                self.tell(Input::Policy(self.version, policy(budgets)));
            }
        }
    }

    fn tell(&mut self, input: Input) {
        let mut inputs = vec![input];
        while let Some(input) = inputs.pop() {
            if self.drops_caches {
                self.drop_caches();
            }
            self.leader.handle(input.clone(), self.now);
            self.uncached.handle(input, self.now);
            loop {
                let command = self.leader.poll_command();
                assert_eq!(command, self.uncached.poll_command());
                let Some(command) = command else { break };
                self.perform(command, &mut inputs);
            }
        }
    }

    fn drop_caches(&mut self) {
        self.uncached.planner.cache.is_outdated = true;
        self.uncached.proposals.awaited = Cached::new(None);
        for member in self.uncached.roster.members.values_mut() {
            member.rows = Cached::new(None);
            member.has_floors = Cached::new(None);
            member.needs_review = Cached::new(true);
        }
    }

    fn perform(&mut self, command: Command, inputs: &mut Vec<Input>) {
        let outcome = StoreOutcome::Committed;
        match command {
            Command::Send { to, message } => {
                let node = (0..NODES).find(|node| member(*node).node == to).unwrap();
                let follower = &mut self.followers[node];
                follower.handle(message, self.now);
                while let Some(command) = follower.poll_command() {
                    match command {
                        NodeCommand::Install {
                            grants,
                            acknowledge,
                        } => follower.installed(&grants, acknowledge, self.now),
                        NodeCommand::Send(message) if !self.drops_answers[node] => {
                            inputs.insert(0, Input::FromNode(message));
                        }
                        _ => {}
                    }
                }
            }
            Command::Admit(record) => inputs.insert(
                0,
                Input::Admitted {
                    node: record.node,
                    outcome,
                },
            ),
            Command::Remove(node) => inputs.insert(0, Input::Removed { node, outcome }),
            _ => {}
        }
    }
}

proptest! {
    #[test]
    fn cached_plans_equal_complete_ones(
        events in prop::collection::vec(event(), 1..150),
    ) {
        let mut pair = Pair::new();
        for event in events {
            pair.apply(event);
        }
    }
}

#[test]
fn a_changed_usual_rate_moves_the_shares_although_no_demand_changes() {
    let mut pair = Pair::new();
    for (usual, expected) in [(0, 1_000), (4_000, 6_000), (2_000, 3_000), (0, 1_000)] {
        pair.apply(Event::Usual(0, usual));
        for _ in 0..20 {
            for node in 0..NODES - 1 {
                pair.apply(Event::Report(node, [5_000; 3]));
            }
            pair.apply(Event::Tick(100));
        }
        let share = |limit: Limit| {
            let latest = pair.leader.ledger.latest(member(0).node, limit.id);
            latest.amount.rate.0 >> limit.scale.fraction_bits
        };
        let preferring = share(limit(0, 10_000));
        assert!(preferring.abs_diff(expected) <= 40, "{usual}: {preferring}");
        assert!(share(limit(1, 300)) <= 33, "other limits ignore it");
    }
}

/// A voter that stays silent must not make the leader keep the pages of all former hot keys.
#[test]
fn pages_of_demoted_keys_are_removed_despite_a_silent_voter() {
    let mut pair = Pair::new();
    let pages = |pair: &Pair| pair.leader.ledger.keys().count();
    let silent = NODES - 2;
    for _ in 0..30 {
        for node in 0..NODES - 1 {
            pair.apply(Event::Report(node, [100; 3]));
            pair.apply(Event::Heavy(node, [3_000, 0, 0]));
        }
        pair.apply(Event::Tick(100));
    }
    assert_eq!(pages(&pair), 1, "it is hot");
    let reports = [0, 1, silent].map(|node| pair.followers[node].report(pair.now, &[]));
    for leader in [&mut pair.leader, &mut pair.uncached] {
        let voters = reports.iter().map(|report| report.node).collect();
        leader.voters = Voters::new(voters, Rules::ALL);
        for report in &reports {
            (leader.voters).record_timestamp(
                report.node,
                report.timestamp,
                leader.timing,
                pair.now,
            );
        }
        let [.., report] = &reports;
        assert!(leader.voters.record_vote(&Ack {
            node: report.node,
            incarnation: report.timestamp.incarnation,
            position: report.seen,
            holds: true,
            votes: true,
            partitions: Default::default(),
        }));
    }
    for _ in 0..60 {
        for node in (0..NODES - 1).filter(|node| *node != silent) {
            pair.apply(Event::Report(node, [0; 3]));
        }
        pair.apply(Event::Tick(100));
    }
    assert_eq!(pages(&pair), 0);
}

#[test]
fn partial_plans_cover_all_limits_in_turn() {
    let mut plan_cache = PlanCache::default();
    let mut turn = |due: &[usize]| plan_cache.select_due(due.to_vec(), 5, 11);
    let all = [0, 2, 3, 5, 8];
    assert_eq!(turn(&all), [0, 2]);
    assert_eq!(turn(&all), [3, 5]);
    assert_eq!(turn(&all), [0, 8], "in order, including the last");
    assert_eq!(turn(&all), [2, 3]);
    assert_eq!(turn(&[1, 7]), [1, 7], "exactly the maximum");
    assert_eq!(turn(&[6, 7, 9]), [6, 7]);
    assert_eq!(
        plan_cache.select_due(all.to_vec(), 5, 1),
        [8],
        "at least one"
    );
}

#[test]
fn partial_plans_follow_the_traffic_of_each_limit() {
    let mut pair = Pair::new();
    pair.drops_caches = false;
    for leader in [&mut pair.leader, &mut pair.uncached] {
        leader.planner.cache.max_pairs = NODES;
        assert!(leader.is_planned_in_parts());
    }
    for busy in [0, 2, 1] {
        for tick in 0..16 {
            for node in 0..NODES - 1 {
                // The demand changes in each tick, so that each limit is always due.
                let more = 2_000 + 300 * (tick % 3);
                let counts = if node == busy { [more; 3] } else { [0; 3] };
                pair.apply(Event::Report(node, counts));
            }
            pair.apply(Event::Tick(100));
        }
        for (number, budget) in [(0, 10_000), (1, 300)] {
            let limit = limit(number, budget);
            let latest = pair.leader.ledger.latest(member(busy).node, limit.id);
            let (held, most) = (latest.amount.rate.0, limit.budget.rate.0);
            assert!(
                held > most / 10 * 8,
                "limit {number} at {busy}: {held} of {most}"
            );
        }
    }
}
