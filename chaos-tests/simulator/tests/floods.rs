//! Floods against a limit that prefers known sources, in short: `cargo xtask sim --floods` plays longer ones.

use weir_sim::{
    directed::scenario,
    mutation::{Defect, KernelFault},
    world::{
        World,
        floods::{
            FloodFigures,
            cases::{FloodCase, catalogue, hours, short_histories},
        },
    },
};

/// Room for all sources of the small runs.
const CAPACITY: u32 = 16_384;

/// Returns the figures of a run that has kept all guarantees.
fn play(name: &str, case: &FloodCase, seed: u64) -> FloodFigures {
    let world = case.play(seed, None);
    let figures = world.flood_figures().expect("the run has a flood");
    println!("{name}, seed {seed}: {figures:?}");
    world.assert_kept();
    figures
}

fn violated(world: World) -> Option<String> {
    let violation = world.oracle.violation;
    violation.map(|violation| violation.what.to_string())
}

#[test]
fn each_flood_keeps_the_guarantees() {
    for (name, case) in catalogue(&FloodCase::new(1_000, CAPACITY, 120, 40)) {
        let figures = play(name, &case, 1);
        if name.starts_with("random") {
            assert!(figures.clients_lowest_percent >= Some(99.0));
        }
    }
}

#[test]
fn clients_keep_99_per_cent_throughout_an_hour() {
    let [(name, case), _] = hours(&FloodCase::new(400, CAPACITY, 60, 0));
    assert!(play(name, &case, 1).clients_lowest_percent >= Some(99.0));
}

#[test]
fn newcomers_are_protected_within_ten_seconds_among_a_million_packets_a_second() {
    let case = FloodCase::new(10_000, 1_000_000, 10, 10).clients(0.3);
    let figures = play("random, 100 R", &case.newcomers().random(100.0), 1);
    assert!(figures.clients_percent >= Some(99.0));
    assert!(
        figures
            .protected_after_seconds
            .is_some_and(|seconds| seconds <= 10.0)
    );
}

#[test]
fn four_seconds_beside_a_heavy_source_protect_a_client() {
    for (name, case) in short_histories(CAPACITY) {
        for seed in 1..=20 {
            assert!(play(name, &case, seed).clients_percent >= Some(70.0));
        }
    }
}

#[test]
fn each_broken_rule_costs_the_clients_their_packets() {
    let defects = Defect::all().into_iter().filter(|one| one.needs_floods());
    let defects: Vec<Defect> = defects.collect();
    assert_eq!(defects.len(), 4);
    for broken in defects {
        let scenario = scenario(broken).expect("the rule has a scripted run");
        for seed in 1..=2 {
            println!("{}, seed {seed}", broken.name());
            scenario(seed, None).assert_kept();
            let found = violated(scenario(seed, Some(broken)));
            assert_eq!(found.as_deref(), Some("known sources, guarantee 3"));
        }
    }
}

#[test]
fn the_receiver_finds_an_exceeded_and_an_unused_budget() {
    let case = || FloodCase::new(1_000, CAPACITY, 1, 5).clients(0.3);
    let refills = Some(Defect::Kernel(KernelFault::GrantRefills));
    let exceeded = violated(case().random(10.0).play(1, refills));
    assert_eq!(exceeded.as_deref(), Some("guarantee 1"));
    let unused = violated(case().random(0.6).play(1, None));
    assert_eq!(unused.as_deref(), Some("known sources, guarantee 2"));
}
