//! The suites that are not tests of Cargo: lints, and chores with fleets in their short forms.

use std::process::Command;

use anyhow::{Context as _, Result};

use super::{
    build::Build,
    schedule::Lane,
    suite::{Action, Launch, Role, Suite},
};
use crate::{
    alerts, chart,
    programs::{self, LoopbackBench},
    selection::Selection,
    setup, shell,
    tally::Tally,
    tidy,
};

/// Seconds of the demonstration's short form.
const DEMO_SECONDS: &str = "16";
/// Example of a rule for `cargo xtask chaos --broken`; the other rules use the same code.
const BROKEN_RULE: &str = "CommitByMinority";
/// Window of the benchmark's short form. This step only checks that every variant drops its frames and that
/// figures exist. Their values depend on other work on the machine.
const BENCH_WINDOW_MS: &str = "20";
/// Number of random steps in the explorer's short form. Small scopes are always explored completely.
const MODEL_STEPS: &str = "10000000";

const CHAOS: &[&str] = &["weir-chaos", "weir-node", "weir-gate", "weir"];

/// Returns the shortest checks, the fleets that need only the normal programs, and the explorer.
pub(super) fn before_tests() -> Vec<Suite> {
    vec![
        Suite {
            role: Role::Always,
            ..function("tidy", &[], tidy::tally)
        },
        function("alert rules and dashboard", &alerts::INPUTS, alerts::tally),
        function("chart and manifests", &chart::INPUTS, chart::tally),
        Suite {
            role: Role::Always,
            lanes: &[Lane::Computing],
            reads: &["rustfmt.toml"],
            ..lint("format", || {
                Ok(Launch::Run(shell::cargo(
                    "fmt --all --check -- --color never",
                )))
            })
        },
        fleet("fault scenarios, short", CHAOS, || {
            lab("weir-chaos", "chaos --short --without-times")
        }),
        Suite {
            reads: &["deploy/examples/bans/"],
            ..fleet("fail2ban and CrowdSec", CHAOS, || {
                lab("weir-chaos", "bans test")
            })
        },
        Suite {
            // QEMU computes all the time.
            lanes: &[Lane::Computing],
            reads: &["ebpf/xdp/verifier-bound"],
            ..fleet(
                "emulated hosts, short",
                &["weir-chaos", "weir-node", "weir"],
                || lab("weir-chaos", "hosts test --short"),
            )
        },
        fleet(
            "applications behind the gateway, short",
            &["weir-applications", "weir-node", "weir-gate", "weir"],
            || lab("weir-applications", "test --short"),
        ),
        fleet(
            "benchmark of decisions, short",
            &LoopbackBench::PROGRAMS,
            || short_bench(&programs::DECISIONS),
        ),
        fleet(
            "benchmark of customers, short",
            &LoopbackBench::PROGRAMS,
            || short_bench(&programs::CUSTOMERS),
        ),
        fleet(
            "benchmark of A/B tests, short",
            &LoopbackBench::PROGRAMS,
            || short_bench(&programs::EXPERIMENTS),
        ),
        fleet(
            "benchmark of the views, short",
            &LoopbackBench::PROGRAMS,
            || short_bench(&programs::VIEWS),
        ),
        Suite {
            reads: &["docs/bench/gate.txt"],
            ..fleet(
                "benchmark of the data plane, short",
                &["weir-bench", "weir-node", "weir"],
                || {
                    let short = "data-plane --quick --gate-instructions --pairs 1 --window";
                    lab("weir-bench", &format!("{short} {BENCH_WINDOW_MS}"))
                },
            )
        },
        // It has one thread, so it runs first, while other lanes use the other CPUs.
        Suite {
            name: "explorer of the protocol, short".to_owned(),
            role: Role::Test,
            lanes: &[Lane::Computing],
            builds: vec![Build::Simulators],
            starts: &["weir-model-check"],
            reads: &[],
            action: Action::Command(|| lab("weir-model-check", &format!("--steps {MODEL_STEPS}"))),
        },
    ]
}

/// Returns the steps that need further builds, the lints, and the steps that run alone.
pub(super) fn after_tests() -> Vec<Suite> {
    vec![
        Suite {
            builds: vec![Build::Programs, Build::SpecialDaemon],
            ..fleet("fault scenario with a broken rule", CHAOS, || {
                lab(
                    "weir-chaos",
                    &format!("chaos --broken --rule {BROKEN_RULE}"),
                )
            })
        },
        lint("clippy", || {
            Ok(Launch::Run(shell::cargo(
                "clippy --workspace --all-targets -- -D warnings",
            )))
        }),
        lint("clippy of a daemon with traces", || {
            let mut clippy = Selection::Simulators.cargo("clippy --lib --test otlp")?;
            clippy.args(["--", "-D", "warnings"]);
            Ok(Launch::Run(clippy))
        }),
        Suite {
            role: Role::Documentation,
            ..lint("documentation", || {
                let mut cargo = shell::cargo("doc --workspace --no-deps");
                cargo.env("RUSTDOCFLAGS", "-D warnings");
                Ok(Launch::Run(cargo))
            })
        },
        Suite {
            // It calls chores, for which Cargo takes its lock.
            lanes: &[Lane::Waiting, Lane::Cargo],
            builds: vec![Build::Programs, Build::Simulators, Build::Package],
            reads: &[
                "*.md",
                "docs/",
                "deploy/",
                "LICENSE-",
                "xtask/",
                "chaos-tests/",
            ],
            ..fleet("commands in documents", CHAOS, || {
                lab("weir-chaos", "documents")
            })
        },
        Suite {
            // Niceness counts only within a cgroup (sched(7)). Docker and its containers weigh as much as one ordinary
            // thread, so compilers and simulations would leave them a fraction of a CPU.
            lanes: Lane::ALL,
            reads: &[
                "deploy/compose/",
                "deploy/container/",
                "deploy/grafana/",
                "deploy/prometheus/",
            ],
            ..fleet("containers with Compose", CHAOS, compose)
        },
        Suite {
            // Its utilisation is checked only on an idle machine.
            lanes: Lane::ALL,
            ..fleet("demonstration, short", CHAOS, || {
                lab(
                    "weir-chaos",
                    &format!("demo --without-times --seconds {DEMO_SECONDS}"),
                )
            })
        },
    ]
}

fn function(name: &str, reads: &'static [&'static str], check: fn() -> Result<Tally>) -> Suite {
    Suite {
        name: name.to_owned(),
        role: Role::Test,
        lanes: Lane::ALL,
        builds: Vec::new(),
        starts: &["xtask"],
        reads,
        action: Action::Function(check),
    }
}

fn lint(name: &str, command: fn() -> Result<Launch>) -> Suite {
    Suite {
        name: name.to_owned(),
        role: Role::Lint,
        lanes: &[Lane::Cargo],
        builds: Vec::new(),
        starts: &[],
        reads: &["clippy.toml"],
        action: Action::Command(command),
    }
}

fn fleet(name: &str, starts: &'static [&'static str], command: fn() -> Result<Launch>) -> Suite {
    Suite {
        name: name.to_owned(),
        role: Role::Test,
        lanes: &[Lane::Waiting],
        builds: vec![Build::Programs],
        starts,
        reads: &[],
        action: Action::Command(command),
    }
}

/// Tests the fleet in containers, unless the kernel refuses what every container needs.
fn compose() -> Result<Launch> {
    const PROBE: &str = "group=/sys/fs/cgroup; [ ! -d $group/devices ] || group=$group/devices
                         mkdir -p $group/weir-probe; rmdir $group/weir-probe
                         ip link add probe type bridge; iptables --table nat --list";
    let mut probe = Command::new("unshare");
    probe.args("--net --mount --pid --uts --ipc --fork --mount-proc sh -ec".split(' '));
    let probed = probe.arg(PROBE).output().context("cannot run unshare")?;
    // Status 127 means that a program is missing, which is a failure of the test.
    if !matches!(probed.status.code(), Some(0 | 127)) {
        let reason = String::from_utf8_lossy(&probed.stderr);
        return Ok(Launch::Skip(format!(
            "the kernel refuses containers: {}",
            reason.trim()
        )));
    }
    lab("weir-chaos", "compose test")
}

fn lab(program: &str, arguments: &str) -> Result<Launch> {
    let mut lab = shell::command(shell::beside("debug")?.join(program));
    lab.env(programs::ALREADY_BUILT, "1");
    lab.env("PATH", setup::search_path()?)
        .args(arguments.split(' '));
    Ok(Launch::Run(lab))
}

fn short_bench(bench: &LoopbackBench) -> Result<Launch> {
    let mut bench = programs::loopback_bench(bench, "debug")?;
    bench.arg("--short").current_dir(shell::root());
    Ok(Launch::Run(bench))
}
