//! Tests of the choice and the order of suites, on this workspace with changes in memory.

use std::{path::Path, time::Duration};

use super::{
    inputs::Inputs,
    receipts::Receipts,
    snapshot::{Content, Snapshot},
    suite::{Role, Suite},
    suites,
    workspace::Workspace,
};
use crate::metadata;

const PROXY: &str = "gate/proxy/src/lib.rs";
const COMMAND: &str = "ctl/src/command/replay.rs";
/// A file that the checkout does not have yet.
const UNCLAIMED: &str = "new";

/// A checkout with the receipts of its machine.
struct Checkout {
    workspace: Workspace,
    snapshot: Snapshot,
    suites: Vec<Suite>,
    inputs: Inputs,
    environment: &'static str,
    cache: tempfile::TempDir,
}

impl Checkout {
    fn new() -> Self {
        let workspace = Workspace::of(&metadata::read().unwrap());
        let mut snapshot = Snapshot::of_checkout(Path::new("/nonexistent")).unwrap();
        let suites = suites::all(&workspace, &snapshot);
        let paths = snapshot.0.keys().map(String::as_str).chain([UNCLAIMED]);
        let inputs = Inputs::of(&suites, &workspace, &snapshot, paths);
        // From here on only changes count, and empty files are quicker to hash.
        for content in snapshot.0.values_mut() {
            *content = Content::File {
                bytes: Vec::new(),
                is_executable: false,
            };
        }
        Self {
            workspace,
            snapshot,
            suites,
            inputs,
            environment: "rustc 1",
            cache: tempfile::tempdir().unwrap(),
        }
    }

    /// Returns a checkout in which all suites have passed.
    fn checked() -> Self {
        let checkout = Self::new();
        checkout.check(usize::MAX);
        checkout
    }

    fn change(&mut self, path: &str) {
        let Some(Content::File { bytes, .. }) = self.snapshot.0.get_mut(path) else {
            panic!("{path} is gone; choose another file for this test");
        };
        bytes.push(b'\n');
    }

    fn receipts(&self) -> Receipts {
        Receipts::load(self.cache.path().join("receipts.json"), self.environment)
    }

    /// Returns the affected tests in their order, of which the first `passing` get receipts. The lints all get one.
    fn check(&self, passing: usize) -> Vec<String> {
        let mut receipts = self.receipts();
        receipts.note_changes(&self.snapshot, &[PROXY.to_owned()]);
        let affected = receipts.affected(&self.suites, &self.inputs);
        assert_eq!([&affected[0].name, &affected[1].name], ["tidy", "format"]);
        let (tests, lints): (Vec<&Suite>, Vec<&Suite>) =
            affected.iter().partition(|suite| suite.role == Role::Test);
        for suite in tests.iter().take(passing).chain(&lints) {
            receipts.issue(&suite.name, &self.inputs, Duration::ZERO);
        }
        receipts.save().unwrap();
        tests.iter().map(|suite| suite.name.clone()).collect()
    }
}

#[test]
fn a_change_selects_its_nearest_suite_first_and_no_unrelated_one() {
    const COMPOSE: &str = "containers with Compose";
    const LOADER: &str = "weir-loader: tests in loader";
    const SIMULATOR: &str = "weir-sim: tests in simulator";
    let mut checkout = Checkout::checked();
    for (path, nearest, further, unrelated) in [
        (PROXY, "weir-gate: gateway::proxy", COMPOSE, LOADER),
        (
            "node/src/daemon/mod.rs",
            "weir-node: daemon",
            "weir-gate: gateway::fleet",
            SIMULATOR,
        ),
        (
            COMMAND,
            "weir: replay",
            "commands in documents",
            "weir-gate: unit tests",
        ),
        (
            "docs/concepts/overview.md",
            "commands in documents",
            "commands in documents",
            COMPOSE,
        ),
        (
            "docs/guides/recipes.md",
            "weir-gate: gateway::recipes",
            "commands in documents",
            "weir-gate: gateway::proxy",
        ),
        (
            "ebpf/xdp/src/main.rs",
            "weir-object: unit tests",
            LOADER,
            SIMULATOR,
        ),
        (
            "ebpf/limiter/src/lib.rs",
            "weir-limiter: tests in limiter",
            "weir-node: daemon",
            SIMULATOR,
        ),
        (
            "lib/bucket/tests/support/table.rs",
            LOADER,
            "weir-bucket: tests in bucket",
            "weir-node: daemon",
        ),
        (
            "deploy/helm/values.yaml",
            "chart and manifests",
            "commands in documents",
            COMPOSE,
        ),
    ] {
        checkout.change(path);
        let affected = checkout.check(usize::MAX);
        let has = |name: &str| affected.iter().any(|suite| suite == name);
        assert!(
            affected[0] == nearest && has(further) && !has(unrelated),
            "{path}: {affected:?}"
        );
    }
    // These names are those of suites, so the table cannot pass by a misspelling.
    let all = Checkout::new().check(0);
    for name in [COMPOSE, LOADER, SIMULATOR, "weir-gate: unit tests"] {
        assert!(all.iter().any(|suite| suite == name), "{name}");
    }
}

#[test]
fn the_next_call_goes_on_until_no_suite_remains() {
    let mut checkout = Checkout::checked();
    checkout.change(PROXY);
    let first = checkout.check(3);
    assert_eq!(checkout.check(0), first[3..]);
    checkout.change(COMMAND);
    let third = checkout.check(usize::MAX);
    assert_eq!(third[0], "weir: replay");
    assert!(first[3..].iter().all(|suite| third.contains(suite)));
    assert_eq!(checkout.check(0), [""; 0]);
}

#[test]
fn new_code_comes_before_its_pages_and_before_the_rest_of_an_earlier_change() {
    let mut checkout = Checkout::checked();
    checkout.change(PROXY);
    checkout.check(0);
    checkout.change("CHANGELOG.md");
    checkout.change("ctl/src/main.rs");
    let affected = checkout.check(0);
    assert!(affected[0].starts_with("weir: "), "{affected:?}");
    assert_eq!(affected[1], "weir-gate: gateway::proxy");
}

#[test]
fn a_machine_without_receipts_begins_at_the_latest_change() {
    assert_eq!(Checkout::new().check(0)[0], "weir-gate: gateway::proxy");
}

#[test]
fn all_suites_run_after_a_change_that_none_claims() {
    type Change = fn(&mut Checkout);
    let changes: [Change; 6] = [
        |checkout| checkout.change("Cargo.lock"),
        |checkout| checkout.change("xtask/src/check/steps.rs"),
        |checkout| {
            drop(
                checkout
                    .snapshot
                    .0
                    .insert(UNCLAIMED.to_owned(), Content::Link("a".into())),
            )
        },
        |checkout| drop(checkout.snapshot.0.remove(UNCLAIMED)),
        |checkout| checkout.environment = "rustc 2",
        |checkout| std::fs::write(checkout.cache.path().join("receipts.json"), "[1,{").unwrap(),
    ];
    let mut checkout = Checkout::new();
    let count = checkout.check(usize::MAX).len();
    for (number, change) in changes.iter().enumerate() {
        change(&mut checkout);
        assert_eq!(checkout.check(usize::MAX).len(), count, "change {number}");
    }
}

#[test]
fn a_suite_that_has_failed_runs_again_with_the_same_inputs() {
    let checkout = Checkout::checked();
    let mut receipts = checkout.receipts();
    receipts.revoke("weir: replay");
    receipts.save().unwrap();
    assert_eq!(checkout.check(0), ["weir: replay"]);
}

#[test]
fn a_suite_that_has_not_started_keeps_its_receipt() {
    let checkout = Checkout::checked();
    let mut receipts = checkout.receipts();
    receipts.revoke("weir: replay");
    receipts.revoke("weir: requests");
    receipts.restore(&["weir: requests".to_owned()], &checkout.receipts());
    receipts.save().unwrap();
    assert_eq!(checkout.check(0), ["weir: replay"]);
}

#[test]
fn suites_have_distinct_names_and_start_packages_that_exist() {
    let Checkout {
        workspace,
        snapshot,
        suites,
        ..
    } = Checkout::new();
    for suite in &suites {
        let name = &suite.name;
        assert_eq!(
            suites.iter().filter(|other| other.name == *name).count(),
            1,
            "{name}"
        );
        assert!(
            suite
                .starts
                .iter()
                .all(|package| workspace.package(package).is_some()),
            "{name}"
        );
        let exists =
            |prefix: &&str| prefix.starts_with('*') || snapshot.below(prefix).next().is_some();
        assert!(suite.reads.iter().all(exists), "{name}");
    }
}
