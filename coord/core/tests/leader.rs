//! Tests of a leader and its nodes, connected without delay: processes that must end, and states
//! that must not occur.

use std::{collections::BTreeMap, time::Duration};

use weir_coord_core::{
    follower::{Follower, FollowerConfig},
    leader::{Command, Input, Leader, TermStart},
    record::{
        LimitEnvelope, LiveNode, LiveRecord, MemberRecord, NodeEnvelope, PolicyRecord, Register,
        StoreOutcome, TermRecord,
    },
    rules::Rules,
    timing::Timing,
};
use weir_model::{
    Amount, Generation, HeavyKey, HotKey, Incarnation, Limit, Nanos, NodeId, Policy, PolicyVersion,
    Term, UnitsPerSecond,
    message::{FromNode, LimitReport, Promise, Report, Timestamp, ToNode},
    policy::{FleetSettings, Key},
    prefix::Prefix,
};

use crate::{limits::limit, node};

/// Maximum number of messages in a tick; more indicate an endless exchange.
const MOST_MESSAGES: usize = 1_000;

struct Fleet {
    leader: Leader,
    nodes: BTreeMap<NodeId, Follower>,
    /// Disconnected nodes.
    cut_off: Vec<NodeId>,
    removed: Vec<NodeId>,
    /// True once a proposal has contained a set of hot keys.
    has_proposed_hot_keys: bool,
    /// True while writes to the roster are delayed.
    delays_writes: bool,
    writing: Vec<NodeId>,
    /// The heavy keys that every node reports.
    heavy: Vec<HeavyKey>,
    timing: Timing,
    now: Nanos,
}

fn member(number: u128) -> MemberRecord {
    MemberRecord {
        node: NodeId::from_u128(number),
        name: number.to_string(),
        weight: 1,
        floors: Vec::new(),
        is_drained: false,
        is_powered_off: false,
        membership_lease: None,
    }
}

fn policy(limits: Vec<Limit>) -> Policy {
    Policy {
        fleet: FleetSettings {
            max_members: 64,
            ..FleetSettings::default()
        },
        limits: limits.into(),
    }
}

impl Fleet {
    fn new(nodes: u128, timing: Timing, limits: Vec<Limit>) -> Self {
        let now = Nanos(1_000_000_000_000);
        let ids: Vec<NodeId> = (1..=nodes).map(NodeId::from_u128).collect();
        let term_start = TermStart {
            node: ids[0],
            record: TermRecord {
                term: Term(1),
                ..TermRecord::NO_LEADER
            },
            members: (1..=nodes).map(member).collect(),
            policy: (PolicyVersion(1), policy(limits)),
            in_force: PolicyRecord::settled(PolicyVersion(1)),
        };
        let follower = |node: &NodeId| {
            let follower_config = FollowerConfig {
                node: *node,
                incarnation: Incarnation(1),
                term: Term(1),
                abstains_until: Nanos::ZERO,
            };
            (
                *node,
                Follower::new(follower_config, PolicyVersion(1), [], Rules::ALL),
            )
        };
        Self {
            leader: Leader::new(term_start, timing, now),
            nodes: ids.iter().map(follower).collect(),
            cut_off: Vec::new(),
            removed: Vec::new(),
            has_proposed_hot_keys: false,
            delays_writes: false,
            writing: Vec::new(),
            heavy: Vec::new(),
            timing,
            now,
        }
    }

    fn reaches(&self, node: NodeId) -> bool {
        !self.cut_off.contains(&node)
    }

    fn set_policy(&mut self, version: PolicyVersion, limits: Vec<Limit>) {
        for (node, follower) in &mut self.nodes {
            if !self.cut_off.contains(node) {
                follower.set_policy(version, []);
            }
        }
        let input = Input::Policy(version, policy(limits));
        self.leader.handle(input, self.now);
    }

    /// Starts another leader, which adopts this leader's entries for a hot key.
    fn take_over(&mut self, key: HotKey, version: PolicyVersion, limits: Vec<Limit>) {
        let envelope = |node: &NodeId| NodeEnvelope {
            node: *node,
            limits: vec![LimitEnvelope {
                limit: key.id,
                scale: self.leader.scale(key.id).unwrap(),
                amount: self.leader.envelope(*node, key.id),
                floor: Amount::ZERO,
            }],
        };
        let adopted = Register {
            term: Term(1),
            generation: Generation(1_000),
            lease: self.timing.lease,
            policy: PolicyVersion(1),
            nodes: self.nodes.keys().map(envelope).collect(),
        };
        self.inherit(adopted, version, limits);
    }

    /// Starts another leader, whose only voter returns this register.
    fn inherit(&mut self, register: Register, version: PolicyVersion, limits: Vec<Limit>) {
        let node = NodeId::from_u128(1);
        let members = self.nodes.keys().map(|node| member(node.0.as_u128()));
        let term_start = TermStart {
            node,
            record: TermRecord {
                term: Term(2),
                voters: vec![node],
                ..TermRecord::NO_LEADER
            },
            members: members.collect(),
            policy: (version, policy(limits)),
            in_force: PolicyRecord::settled(version),
        };
        self.leader = Leader::new(term_start, self.timing, self.now);
        let promise = Promise {
            node,
            timestamp: Timestamp {
                incarnation: Incarnation(1),
                at: self.now,
            },
            term: Term(2),
            abstains: false,
            register: Some(register),
            partitions: None,
        };
        self.leader
            .handle(Input::FromNode(FromNode::Promise(promise)), self.now);
    }

    /// Advances all nodes by one tick, and returns the number of messages from the leader.
    fn tick(&mut self) -> usize {
        self.now = self.now + self.timing.tick;
        let reports: Vec<FromNode> = self
            .nodes
            .iter()
            .filter(|(node, _)| self.reaches(**node))
            .map(|(_, follower)| {
                FromNode::Report(Report {
                    heavy: self.heavy.clone(),
                    ..follower.report(self.now, &[LimitReport::default()])
                })
            })
            .collect();
        for report in reports {
            self.leader.handle(Input::FromNode(report), self.now);
        }
        self.leader.handle(Input::Tick(Duration::ZERO), self.now);
        let mut sent = 0;
        while let Some(command) = self.leader.poll_command() {
            match command {
                Command::Send { to, message } if self.reaches(to) => {
                    sent += 1;
                    if let ToNode::Propose(propose) = &message {
                        self.has_proposed_hot_keys |= propose.hot.is_some();
                    }
                    assert!(sent < MOST_MESSAGES, "the exchange does not end");
                    self.nodes.get_mut(&to).unwrap().handle(message, self.now);
                    self.answers(to);
                }
                Command::Admit(record) if self.delays_writes => self.writing.push(record.node),
                Command::Admit(record) => {
                    let (node, outcome) = (record.node, StoreOutcome::Committed);
                    let input = Input::Admitted { node, outcome };
                    self.leader.handle(input, self.now);
                }
                Command::Remove(node) => self.removed.push(node),
                _ => {}
            }
        }
        sent
    }

    fn ticks(&mut self, ticks: usize) {
        for _ in 0..ticks {
            self.tick();
        }
    }

    fn answers(&mut self, node: NodeId) {
        for message in node::answers(self.nodes.get_mut(&node).unwrap(), self.now) {
            self.leader.handle(Input::FromNode(message), self.now);
        }
    }
}

#[test]
fn a_short_lease_is_renewed_at_most_once_a_tick() {
    for lease in [400, 500, 900, 2_000] {
        let timing = Timing {
            lease: Duration::from_millis(lease),
            ..Timing::DEFAULT
        };
        let mut fleet = Fleet::new(1, timing, vec![limit("web", 1_000, 100, 10, false)]);
        let most = (0..30).map(|_| fleet.tick()).max().unwrap();
        assert!(most <= 12, "{most} messages in a tick, lease {lease} ms");
    }
}

#[test]
fn a_member_with_an_older_policy_must_answer_before_its_removal() {
    let named = |name| vec![limit(name, 1_000, 100, 10, false)];
    let mut fleet = Fleet::new(2, Timing::DEFAULT, named("before"));
    let other = NodeId::from_u128(2);
    fleet.ticks(10);
    fleet.cut_off.push(other);
    // Its kernel still has a floor of the removed limit, and none of the new one.
    fleet.set_policy(PolicyVersion(2), named("after"));
    let input = Input::Remove {
        node: other,
        is_powered_off: false,
    };
    fleet.leader.handle(input, fleet.now);
    fleet.ticks(100);
    assert_eq!(fleet.removed, []);
    // After it has reconnected with the new policy, it answers and is removed.
    fleet.cut_off.clear();
    let follower = fleet.nodes.get_mut(&other).unwrap();
    follower.set_policy(PolicyVersion(2), []);
    fleet.ticks(50);
    assert_eq!(fleet.removed.first(), Some(&other));
}

#[test]
fn floors_of_a_removed_member_go_to_others() {
    let limits = vec![limit("web", 1_000, 100, 10, false)];
    let web = limits[0].clone();
    // A member that was removed by a leader that failed before it updated its register.
    let gone = NodeEnvelope {
        node: NodeId::from_u128(9),
        limits: vec![LimitEnvelope {
            limit: web.id,
            scale: web.scale,
            amount: web.floor,
            floor: web.floor,
        }],
    };
    let record = Register {
        term: Term(0),
        generation: Generation(7),
        lease: Timing::DEFAULT.lease,
        policy: PolicyVersion(1),
        nodes: vec![gone],
    };
    let mut fleet = Fleet::new(1, Timing::DEFAULT, limits.clone());
    fleet.inherit(record, PolicyVersion(1), limits);
    fleet.ticks(50);
    let held: Vec<_> = fleet.nodes[&NodeId::from_u128(1)].held().collect();
    assert_eq!(held.len(), 1);
    assert_eq!(held[0].amount.rate, web.budget.rate);
}

/// Returns the registration of a daemon with this version.
fn registration(node: NodeId, version: &str) -> LiveNode {
    let record = LiveRecord {
        node,
        name: String::new(),
        address: String::new(),
        version: version.to_owned(),
        weight: 1,
        boot_id: String::new(),
        reads: 17,
        zone: None,
        limit_slots: None,
    };
    LiveNode {
        record,
        incarnation: Incarnation(1),
    }
}

#[test]
fn a_member_of_too_old_a_release_gets_no_grant_until_its_upgrade() {
    let limits = vec![limit("web", 1_000, 100, 10, false)];
    let web = limits[0].clone();
    let old = NodeId::from_u128(2);
    let mut fleet = Fleet::new(2, Timing::DEFAULT, limits);
    let is_granted = |fleet: &Fleet| !fleet.leader.envelope(old, web.id).fits(web.floor);

    fleet
        .leader
        .set_live(&[registration(old, "0.7.0+4f1a307c")]);
    fleet.ticks(50);
    assert!(!is_granted(&fleet));
    assert_eq!(fleet.nodes[&old].held().count(), 0);

    fleet.leader.set_live(&[]);
    fleet.ticks(50);
    assert!(!is_granted(&fleet), "it has only lost its session");

    fleet.leader.set_live(&[registration(old, "0.8.0")]);
    fleet.ticks(50);
    assert!(is_granted(&fleet));
}

#[test]
fn a_member_of_too_old_a_release_has_no_vote() {
    let voter = NodeId::from_u128(2);
    let term_start = TermStart {
        node: NodeId::from_u128(1),
        record: TermRecord {
            term: Term(2),
            voters: vec![voter],
            ..TermRecord::NO_LEADER
        },
        members: vec![member(1), member(2)],
        policy: (PolicyVersion(1), policy(Vec::new())),
        in_force: PolicyRecord::settled(PolicyVersion(1)),
    };
    let now = Nanos(1_000_000_000_000);
    for (version, is_counted) in [("0.7.0", false), ("0.8.0", true)] {
        let mut leader = Leader::new(term_start.clone(), Timing::DEFAULT, now);
        leader.set_live(&[registration(voter, version)]);
        let promise = Promise {
            node: voter,
            timestamp: Timestamp {
                incarnation: Incarnation(1),
                at: now,
            },
            term: Term(2),
            abstains: false,
            register: None,
            partitions: None,
        };
        leader.handle(Input::FromNode(FromNode::Promise(promise)), now);
        assert_eq!(!leader.is_campaigning(), is_counted, "{version}");
    }
}

#[test]
fn a_floor_is_not_raised_while_a_lower_one_is_being_written() {
    let of_floor = |floor| vec![limit("web", 1_000, 100, floor, false)];
    let mut fleet = Fleet::new(2, Timing::DEFAULT, of_floor(100));
    let floors = |fleet: &Fleet| -> Vec<u64> {
        let held = fleet.nodes.values().flat_map(Follower::held);
        held.map(|grant| grant.floor.rate.0 >> 10).collect()
    };
    fleet.ticks(20);
    assert_eq!(floors(&fleet), [100, 100]);
    fleet.delays_writes = true;
    fleet.set_policy(PolicyVersion(2), of_floor(10));
    fleet.ticks(20);
    assert_eq!(floors(&fleet), [10, 10]);
    assert_eq!(
        fleet.writing.len(),
        2,
        "the smaller floors are being written"
    );
    fleet.set_policy(PolicyVersion(3), of_floor(100));
    for _ in 0..20 {
        fleet.tick();
        assert!(
            floors(&fleet).iter().all(|floor| *floor <= 10),
            "{:?}",
            floors(&fleet)
        );
    }
    // The writes complete, so the larger floors go through all stages.
    fleet.delays_writes = false;
    for node in std::mem::take(&mut fleet.writing) {
        let outcome = StoreOutcome::Committed;
        fleet
            .leader
            .handle(Input::Admitted { node, outcome }, fleet.now);
    }
    fleet.ticks(30);
    assert_eq!(floors(&fleet), [100, 100]);
}

/// A member that holds the whole limit must make room for another one.
#[test]
fn a_new_member_gets_room_even_for_a_tiny_floor() {
    for (rate, burst, floor, members) in [
        (100_000, 20_000, 15, 1),
        (100_000, 20_000, 15, 2),
        (100_000, 20_000, 62, 4),
        (1_000_000, 100_000, 156, 1),
    ] {
        let limits = vec![limit("web", rate, burst, floor, false)];
        let mut fleet = Fleet::new(members, Timing::DEFAULT, limits);
        fleet.ticks(30);
        fleet.delays_writes = true;
        let newcomer = member(9);
        for _ in 0..30 {
            fleet
                .leader
                .handle(Input::Join(newcomer.clone()), fleet.now);
            fleet.tick();
        }
        assert!(
            fleet.writing.contains(&newcomer.node),
            "{rate}/s, {members} members"
        );
    }
}

#[test]
fn a_slightly_lowered_limit_is_guaranteed_too() {
    let of_rate = |rate| vec![limit("web", rate, 20_000, 15, false)];
    let mut fleet = Fleet::new(2, Timing::DEFAULT, of_rate(100_000));
    fleet.ticks(30);
    let lowered = of_rate(99_700);
    let web = lowered[0].id;
    let held: Vec<_> = fleet
        .nodes
        .values()
        .map(|node| node.held().copied().collect::<Vec<_>>())
        .collect();
    for (follower, held) in fleet.nodes.values_mut().zip(held) {
        follower.set_policy(PolicyVersion(2), held);
    }
    let input = Input::Policy(PolicyVersion(2), policy(lowered));
    fleet.leader.handle(input, fleet.now);
    fleet.ticks(30);
    assert!(fleet.leader.is_promised(web));
}

/// Returns a policy with a strict keyed limit and this `max_members`.
fn with_max_members(max_members: u32) -> Policy {
    let clients = Limit {
        per: Some(Key::default()),
        ..limit("clients", 1_000, 100, 100, true)
    };
    let limits = vec![limit("web", 1_000, 100, 10, false), clients];
    Policy {
        fleet: FleetSettings {
            max_members,
            ..FleetSettings::default()
        },
        ..policy(limits)
    }
}

/// Guarantee 1.
#[test]
fn a_policy_with_fewer_slots_waits_for_removals() {
    let mut fleet = Fleet::new(
        3,
        Timing::DEFAULT,
        vec![limit("web", 1_000, 100, 10, false)],
    );
    fleet.ticks(20);
    for follower in fleet.nodes.values_mut() {
        follower.prepare_policy(PolicyVersion(2));
    }
    let prepare = Input::Prepare(PolicyVersion(2), with_max_members(2));
    fleet.leader.handle(prepare, fleet.now);
    for _ in 0..100 {
        fleet.tick();
        assert_eq!(fleet.leader.policy_version(), PolicyVersion(1));
    }
    let node = NodeId::from_u128(3);
    let remove = Input::Remove {
        node,
        is_powered_off: true,
    };
    fleet.leader.handle(remove, fleet.now);
    fleet.tick();
    assert_eq!(fleet.removed, [node]);
    fleet.cut_off.push(node);
    let outcome = StoreOutcome::Committed;
    let removed = Input::Removed { node, outcome };
    fleet.leader.handle(removed, fleet.now);
    fleet.ticks(100);
    assert_eq!(fleet.leader.policy_version(), PolicyVersion(2));
}

/// Guarantee 1.
#[test]
fn a_member_with_an_older_policy_limits_admissions() {
    let mut fleet = Fleet::new(2, Timing::DEFAULT, vec![]);
    let raise = |fleet: &mut Fleet, version, places| {
        let version = PolicyVersion(version);
        for (node, follower) in &mut fleet.nodes {
            if !fleet.cut_off.contains(node) {
                follower.set_policy(version, []);
            }
        }
        let input = Input::Policy(version, with_max_members(places));
        fleet.leader.handle(input, fleet.now);
        fleet.ticks(20);
    };
    raise(&mut fleet, 2, 2);
    let third = member(3);
    assert!(fleet.leader.rejects_join(third.node));
    // The disconnected host keeps half of the cold half for each key.
    let cut_off = NodeId::from_u128(2);
    fleet.cut_off.push(cut_off);
    for version in [3, 4] {
        raise(&mut fleet, version, 2 + version as u32);
        assert!(fleet.leader.pending().eq([cut_off]));
        assert!(fleet.leader.rejects_join(third.node), "policy {version}");
    }
    fleet.cut_off.clear();
    raise(&mut fleet, 5, 6);
    assert_eq!(fleet.leader.pending().count(), 0);
    assert!(!fleet.leader.rejects_join(third.node));
}

/// Nodes may have hot keys of an earlier leader, whatever policies there were since.
#[test]
fn the_first_policy_with_merged_keys_leaves_hot_keys_unchanged_at_first() {
    let mut fleet = Fleet::new(
        2,
        Timing::DEFAULT,
        vec![limit("web", 1_000, 100, 10, false)],
    );
    fleet.ticks(20);
    for follower in fleet.nodes.values_mut() {
        follower.set_policy(PolicyVersion(2), []);
    }
    let input = Input::Policy(PolicyVersion(2), with_max_members(4));
    fleet.leader.handle(input, fleet.now);
    for tick in 0..10 {
        fleet.tick();
        assert!(!fleet.has_proposed_hot_keys, "tick {tick}");
    }
    fleet.ticks(10);
    assert!(fleet.has_proposed_hot_keys);
}

/// Creates a strict limit whose keys are prefixes of this length.
fn with_keys(length_v4: u8) -> Limit {
    Limit {
        per: Some(Key {
            length_v4,
            ..Key::default()
        }),
        ..limit("clients", 1_000, 100, 100, true)
    }
}

/// Returns the key of a test source under this limit, with more traffic than the budget.
fn heavy(limit: &Limit) -> HeavyKey {
    let length = limit.per.unwrap().length_v4;
    HeavyKey {
        limit: limit.id,
        key: Prefix::containing([198, 18, 0, 7].into(), length).unwrap(),
        offered: UnitsPerSecond(limit.budget.rate.0 * 4),
    }
}

/// A policy changes the length of a limit's keys. A source belongs to different keys on hosts with
/// the old and the new policy, and both keys together may use half of the limit.
/// Guarantee 1.
#[test]
fn a_source_has_one_hot_budget_while_the_key_length_changes() {
    for (before, after) in [(32, 24), (24, 32)] {
        for takes_over in [false, true] {
            let (before, after) = (with_keys(before), with_keys(after));
            let mut fleet = Fleet::new(3, Timing::DEFAULT, vec![before.clone()]);
            fleet.heavy = vec![heavy(&before)];
            fleet.ticks(60);
            let pool = |fleet: &Fleet| -> Amount {
                let keys = [&before, &after].map(|limit| HotKey::new(limit, heavy(limit).key).id);
                let nodes = fleet.nodes.values();
                let held = nodes.flat_map(Follower::held);
                let held = held.filter(|grant| keys.contains(&grant.limit));
                held.map(|grant| grant.effective(fleet.now)).sum()
            };
            assert!(pool(&fleet).rate.0 > before.budget.rate.0 / 2 - 1_000);
            // Two nodes keep the old policy, with most of the hot budget, until their leases end.
            fleet.cut_off = [2, 3].map(NodeId::from_u128).into();
            fleet.set_policy(PolicyVersion(2), vec![after.clone()]);
            fleet.heavy = vec![heavy(&after)];
            if takes_over {
                let key = HotKey::new(&before, heavy(&before).key);
                fleet.take_over(key, PolicyVersion(2), vec![after.clone()]);
            }
            let mut most = 0;
            for _ in 0..60 {
                fleet.tick();
                most = most.max(pool(&fleet).rate.0);
            }
            assert!(most <= before.budget.rate.0 / 2, "{most} of the pool");
            assert!(
                fleet
                    .leader
                    .hot_keys()
                    .eq([&HotKey::new(&after, heavy(&after).key)])
            );
            assert!(pool(&fleet).rate.0 > before.budget.rate.0 / 4, "in the end");
        }
    }
}
