//! The list of all suites.
//!
//! Suites of tests follow from the workspace, so a new test, module or package needs no entry here. A suite with a
//! program of its own is a [step](super::steps).

use std::collections::BTreeSet;

use super::{
    build::Build,
    schedule::Lane,
    snapshot::Snapshot,
    steps,
    suite::{Action, Role, Suite, Tests},
    workspace::{Package, Target, Workspace},
};
use crate::tidy;

/// Folders in which each module with tests is a suite.
const DIVIDED: [&str; 4] = [
    "gate/tests/",
    "gate/tests/gateway/",
    "ctl/tests/",
    "node/tests/",
];

/// Tests that must reach a rate in real time or fill the machine, by the name of their program. Nothing runs beside them.
const ALONE: [(&str, &str); 6] = [
    // Its fifty nodes would make the timers of other tests late.
    (
        "ctl",
        "lock::once::fifty_hosts_with_different_clocks_run_an_hourly_job_once_an_hour",
    ),
    // Chromium chooses the priorities of its threads itself, so compilers would starve it.
    ("node", "console_browser"),
    ("loader", "kernel_keyed::two_cpus_charge_a_key_exactly"),
    (
        "loader",
        "kernel_traffic::concurrent_installs_admit_no_more_than_granted",
    ),
    (
        "loader",
        "kernel_traffic::the_kernel_falls_to_the_floor_without_a_daemon",
    ),
    (
        "loader",
        "kernel_upgrade_flood::limits_hold_while_upgrades_are_killed",
    ),
];

/// Packages whose tests only compute. All others may wait for timers, and then need a CPU at once.
const COMPUTING: [&str; 15] = [
    "weir-sim",
    "weir-model-check",
    "weir-experiment",
    "weir-model",
    "weir-language",
    "weir-routing",
    "weir-bucket",
    "weir-abi",
    "weir-limiter",
    "weir-coord-core",
    "weir-gate-core",
    "weir-known",
    "weir-reference",
    "weir-traffic",
    "xtask",
];

/// Packages whose integration tests start programs of other packages.
const WITH_PROGRAMS: [&str; 3] = ["weir-gate", "weir-node", "weir"];

/// Packages with long tests. They are built first, so that each lane has work early.
const LONGEST: [&str; 7] = [
    "weir-gate",
    "weir-sim",
    "weir-loader",
    "weir-node",
    "weir-model-check",
    "weir",
    "weir-coord",
];

/// Returns all suites, in the order of `cargo xtask test`.
pub(super) fn all(workspace: &Workspace, snapshot: &Snapshot) -> Vec<Suite> {
    let mut packages = Vec::from_iter(&workspace.packages);
    packages.sort_by_key(|package| {
        LONGEST
            .iter()
            .position(|name| *name == package.name)
            .unwrap_or(LONGEST.len())
    });
    let mut suites = steps::before_tests();
    for package in &packages {
        for target in package
            .targets
            .iter()
            .rev()
            .filter(|target| target.has_tests)
        {
            let all_modules = modules(package, target, snapshot);
            suites.extend(all_modules.iter().map(|module| {
                of_tests(Tests {
                    target: target.clone(),
                    module: module.clone(),
                    all_modules: all_modules.clone(),
                })
            }));
        }
    }
    let targets = packages.iter().flat_map(|package| &package.targets);
    suites.extend(
        targets
            .filter(|target| target.has_examples)
            .map(of_examples),
    );
    suites.extend(steps::after_tests());
    suites.sort_by_key(Suite::runs_last);
    suites
}

/// Returns the module of each suite of a target.
fn modules(package: &Package, target: &Target, snapshot: &Snapshot) -> Vec<String> {
    let folder = target
        .root
        .strip_suffix("main.rs")
        .filter(|folder| DIVIDED.contains(folder));
    let mut modules = BTreeSet::new();
    if let Some(folder) = folder {
        let is_root = |path: &str| package.targets.iter().any(|target| target.root == path);
        let has_tests = |path: &str| {
            snapshot
                .text(path)
                .lines()
                .map(str::trim)
                .any(tidy::begins_test)
        };
        for (path, _) in snapshot
            .below(folder)
            .filter(|(path, _)| !is_root(path) && has_tests(path))
        {
            let innermost = DIVIDED
                .iter()
                .filter(|folder| path.starts_with(**folder))
                .map(|folder| folder.len())
                .max();
            let (above, rest) = path.split_at(innermost.unwrap_or_default());
            let name = rest.split(['/', '.']).next().unwrap_or_default();
            modules.extend(target.module_in(&format!("{above}{name}.rs")));
        }
    } else {
        modules.insert(String::new());
    }
    let alone = ALONE.iter().filter(|(program, _)| *program == target.name);
    modules.extend(alone.map(|(_, test)| (*test).to_owned()));
    modules.into_iter().collect()
}

fn of_tests(tests: Tests) -> Suite {
    let Tests { target, module, .. } = &tests;
    let package = target.package.as_str();
    let has_programs = target.is_test_program() && WITH_PROGRAMS.contains(&package);
    let part = match (module.as_str(), target.is_test_program()) {
        ("", false) => "unit tests".to_owned(),
        ("", true) => format!("tests in {}", target.name),
        (module, _) => module.to_owned(),
    };
    Suite {
        name: format!("{package}: {part}"),
        role: Role::Test,
        lanes: if ALONE.contains(&(&target.name, module)) {
            Lane::ALL
        } else if COMPUTING.contains(&package) {
            &[Lane::Computing]
        } else {
            &[Lane::Waiting]
        },
        builds: Vec::from_iter(has_programs.then_some(Build::Programs)),
        starts: if has_programs { &WITH_PROGRAMS } else { &[] },
        reads: &[],
        action: Action::Tests(tests),
    }
}

fn of_examples(library: &Target) -> Suite {
    Suite {
        name: format!("{}: examples", library.package),
        role: Role::Test,
        lanes: &[Lane::Cargo],
        builds: Vec::new(),
        starts: &[],
        reads: &[],
        action: Action::Examples(library.clone()),
    }
}
