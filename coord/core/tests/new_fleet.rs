//! Rule 18: a leader without a partition table continues the one in the gates' files. Rule 25: the table
//! carries the portion.

use std::{
    net::{Ipv4Addr, SocketAddr},
    time::Duration,
};

use weir_coord_core::{
    partitions::{Partitions, StrictSince},
    rules::Rules,
    timing::Timing,
};
use weir_model::{
    Nanos, NodeId, Term,
    message::Shared,
    partition::{
        Gate, GateId, GateLease, GatePhase, GateReport, HostGates, Partition, Row, StoreId, Table,
        Version,
    },
    regions::Portion,
};

const TIMING: Timing = Timing::DEFAULT;
const SEED: [u64; 2] = [7, 8];
/// The difference between the numbers of hosts and gates in the earlier fleet and in the new one.
const EARLIER: u64 = 100;

fn gate(number: u64) -> Gate {
    Gate {
        id: GateId(number),
        node: NodeId::from_u128(number.into()),
        store: StoreId(number % EARLIER),
        address: SocketAddr::from((Ipv4Addr::LOCALHOST, 0)),
    }
}

/// Returns a table of the earlier fleet, whose only partition has no backup.
fn earlier(term: u64, change: u64, owner: u64) -> Table {
    let term = Term(term);
    let version = Version { term, change };
    let row = Row {
        version,
        epoch: 0,
        owner: gate(EARLIER + owner),
        backup: None,
        next_backup: None,
        is_moving: false,
        gaps: Vec::new(),
    };
    Table {
        version,
        seed: SEED,
        rows: vec![(Partition(0), row)],
        ..Table::default()
    }
}

/// The leader of term 1, and the next reports of its gates.
struct Fleet {
    leader: Partitions,
    reports: Vec<GateReport>,
    leases: Vec<GateLease>,
    now: Nanos,
}

impl Fleet {
    fn new() -> Self {
        let mut leader = Partitions::new(Term(1), Rules::ALL);
        leader.set_row_count(1);
        leader.begin(TIMING.lease, Nanos::ZERO);
        Self {
            leader,
            reports: Vec::new(),
            leases: Vec::new(),
            now: Nanos::ZERO,
        }
    }

    fn start(&mut self, number: u64, saved: Option<Table>) {
        self.reports.push(GateReport {
            gate: gate(number),
            at: self.now,
            unix_s: 1_800_000_000,
            answered: None,
            table: Version::default(),
            requests: 0,
            phase: GatePhase::Serving,
            has_disk: true,
            events: Vec::new(),
            last_table: saved.map(Shared::new),
            unreached: Vec::new(),
            health: Default::default(),
        });
    }

    fn run(&mut self, seconds: u64) {
        let end = self.now + Duration::from_secs(seconds);
        while self.now < end {
            self.now = self.now + TIMING.tick;
            for report in &mut self.reports {
                report.at = self.now;
                let host = HostGates {
                    reports: vec![report.clone()],
                    ended: Vec::new(),
                };
                (self.leader).record(
                    report.gate.node,
                    Default::default(),
                    &host,
                    TIMING,
                    self.now,
                );
            }
            let is_member = |node| self.reports.iter().any(|one| one.gate.node == node);
            self.leader.update(is_member, TIMING, self.now);
            self.leader.propose(TIMING, self.now);
            self.leader.commit(|_, lease| {
                let mut reports = self.reports.iter_mut();
                let Some(report) = reports.find(|one| one.gate.id == lease.gate) else {
                    return;
                };
                report.answered = Some(lease.anchor);
                report.table = lease.version;
                report.last_table = None;
                self.leases.push(lease);
            });
        }
    }

    /// Returns the seed, the owner, and the files that the row awaits.
    fn state(&self) -> ([u64; 2], u64, Vec<u64>) {
        let table = self.leader.proposed().unwrap();
        let row = &table.rows[0].1;
        let holders = row.gaps.iter().flat_map(|gap| &gap.holders);
        let awaited = holders.map(|(_, store)| store.0).collect();
        (table.seed, row.owner.id.0, awaited)
    }
}

#[test]
fn the_newest_table_with_the_most_common_seed_names_the_owner() {
    let mut fleet = Fleet::new();
    let foreign = Table {
        seed: [1, 1],
        ..earlier(90, 0, 4)
    };
    fleet.start(1, None);
    fleet.start(2, Some(earlier(5, 9, 2)));
    fleet.start(4, Some(foreign));
    fleet.run(1);
    fleet.start(3, Some(earlier(6, 1, 3)));
    fleet.run(3);
    assert_eq!(fleet.state(), (SEED, 3, vec![]));
}

#[test]
fn a_file_of_a_non_member_is_awaited_for_an_hour() {
    let mut fleet = Fleet::new();
    fleet.start(1, Some(earlier(5, 9, 2)));
    fleet.run(3);
    for (seconds, awaited) in [(3_590, vec![2]), (20, vec![])] {
        fleet.reports[0].unix_s += seconds;
        fleet.run(1);
        assert_eq!(fleet.state(), (SEED, 1, awaited));
    }
}

#[test]
fn a_newer_table_that_arrives_late_names_the_awaited_file() {
    // The gates have stopped one after the other, and each has handed the partition to the next.
    let mut fleet = Fleet::new();
    fleet.start(1, Some(earlier(5, 1, 2)));
    fleet.run(3);
    fleet.start(2, Some(earlier(5, 2, 3)));
    fleet.run(1);
    assert_eq!(fleet.state(), (SEED, 1, vec![3]));
}

#[test]
fn a_gate_that_has_kept_running_gets_the_whole_table_although_its_term_is_the_same() {
    let (mut fleet, table) = (Fleet::new(), earlier(1, 0, 1));
    fleet.start(1, None);
    fleet.reports[0].table = table.version;
    fleet.run(1);
    assert!(fleet.leader.proposed().is_none(), "its lease still holds");
    fleet.reports[0].last_table = Some(Shared::new(table));
    fleet.run(2);
    assert_eq!(fleet.state(), (SEED, 1, vec![]));
    assert_eq!(fleet.leases[0].base, Version::default());
}

#[test]
fn a_missing_file_is_needed_only_while_a_strict_limit_counts_its_requests() {
    let mut fleet = Fleet::new();
    fleet.start(1, Some(earlier(5, 9, 2)));
    fleet.run(3);
    let until_s = fleet.reports[0].unix_s;
    let (missing, owner) = (gate(EARLIER + 2).node, gate(1).node);
    for (since, is_missing_needed, is_owner_needed) in [
        (StrictSince::UNKNOWN, true, true),
        (StrictSince(until_s), true, true),
        (StrictSince(until_s + 60), false, true),
        (StrictSince::NO_STRICT_LIMIT, false, false),
    ] {
        let is_needed = |node| fleet.leader.needs_files_of(node, since);
        assert_eq!(
            [is_needed(missing), is_needed(owner)],
            [is_missing_needed, is_owner_needed]
        );
        let blocking = fleet.leader.blocking_hosts(since, TIMING, fleet.now);
        assert_eq!(
            Vec::from_iter(blocking),
            Vec::from_iter(is_missing_needed.then_some(missing))
        );
    }
}

#[test]
fn a_portion_holds_once_no_lease_lacks_it_and_outlasts_a_leader_with_an_older_one() {
    let portion = |revision| Portion {
        revision,
        ..Portion::default()
    };
    let revision = |fleet: &Fleet| Some(fleet.leader.proposed()?.portion.as_ref()?.revision);
    let mut fleet = Fleet::new();
    assert!(fleet.leader.enforces(1, fleet.now), "there are no gates");
    fleet.start(1, None);
    fleet.start(2, None);
    fleet.run(3);
    fleet.leader.set_portion(1, Some(&portion(1)));
    assert!(!fleet.leader.enforces(1, fleet.now));
    fleet.run(1);
    assert!(fleet.leader.enforces(1, fleet.now));

    fleet.reports.pop();
    fleet.leader.set_portion(2, Some(&portion(2)));
    fleet.run(1);
    assert!(
        !fleet.leader.enforces(2, fleet.now),
        "the silent gate has a lease"
    );
    fleet.run(2);
    assert!(fleet.leader.enforces(2, fleet.now));

    let table = fleet.leader.proposed().unwrap().clone();
    fleet.leader = Partitions::new(Term(2), Rules::ALL);
    fleet.leader.adopt(&table);
    fleet.leader.begin(TIMING.lease, fleet.now);
    for (known, copy, expected) in [
        (0, None, Some(2)),
        (1, Some(portion(1)), Some(2)),
        (3, None, None),
    ] {
        fleet.leader.set_portion(known, copy.as_ref());
        fleet.run(1);
        assert_eq!(revision(&fleet), expected);
        assert!(
            !fleet.leader.enforces(2, fleet.now),
            "earlier leases may last"
        );
    }
}
