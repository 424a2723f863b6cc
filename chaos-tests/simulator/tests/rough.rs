//! Guarantee 1 and the invariants with every fault, in short: `cargo xtask sim` plays more.

use weir_sim::{
    run::{Summary, play_all},
    settings::Settings,
};

const THREADS: usize = 2;

fn violations(settings: &Settings, seeds: u64) -> u64 {
    let outcomes = play_all(settings, seeds, THREADS, |outcome| {
        if let Some(violation) = &outcome.violation {
            eprintln!(
                "seed {}: {violation}\n  cargo xtask sim --faults all --nodes {} --ticks {} --seed {} \
                 --seeds 1 --log",
                outcome.seed, settings.nodes, settings.ticks, outcome.seed
            );
        }
    });
    assert!(
        outcomes.iter().any(|outcome| outcome.installs > 1_000),
        "no grant was installed"
    );
    Summary::of(&outcomes).violations
}

#[test]
fn no_fault_breaks_the_budget() {
    for (nodes, seeds) in [(3, 40), (5, 60), (20, 15)] {
        assert_eq!(
            violations(&Settings::rough(1, nodes, 600), seeds),
            0,
            "{nodes} hosts"
        );
    }
}

/// The operator marks the only voter of two hosts as powered off. Its successor waits until every lease of
/// that voter has ended. It must not adopt a register of two terms ago, since those leases would count in
/// addition to the roster's floors.
#[test]
fn expired_registers_are_not_adopted_from_powered_off_voters() {
    // Without this rule the ledger exceeds the budget in the first of these seeds.
    assert_eq!(violations(&Settings::rough(3688, 2, 600), 40), 0);
}

/// ZooKeeper loses the fleet's first term before one of the members has read it, and that member returns first.
#[test]
fn a_node_that_has_followed_a_leader_begins_no_second_fleet() {
    let settings = Settings {
        gates: 5,
        ..Settings::rough(657, 5, 600)
    };
    assert_eq!(violations(&settings, 1), 0);
}

/// A daemon's loop is blocked for longer than the recovery lasts, while it waits for ZooKeeper's first response.
#[test]
fn the_repair_of_all_faults_ends_a_long_pause() {
    let settings = Settings {
        gates: 5,
        ..Settings::rough(323, 5, 600)
    };
    assert_eq!(violations(&settings, 1), 0);
}
