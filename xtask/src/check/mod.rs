//! The steps of `cargo xtask test`.

mod schedule;

use std::{
    io::{BufRead as _, BufReader},
    process::{Command, Stdio},
};

use anyhow::{Context as _, Result};
use clap::Args;

use self::schedule::{Schedule, Step};
use crate::{
    alerts, chart, package,
    programs::{self, LoopbackBench},
    setup::{self, Need},
    shell,
    tally::Tally,
    tidy,
};

/// Options of the checks.
#[derive(Debug, Args)]
pub(crate) struct Options {
    /// Skip steps that need whole fleets: scenarios, applications, containers, demonstration, benchmark
    #[arg(long)]
    quick: bool,
}

/// Seconds of the demonstration's short form.
const DEMO_SECONDS: &str = "16";
/// Example of a rule for `cargo xtask chaos --broken`; the other rules use the same code.
const BROKEN_RULE: &str = "CommitByMinority";
/// Window of the benchmark's short form. This step only checks that every variant drops its frames and that
/// figures exist. Their values depend on other work on the machine.
const BENCH_WINDOW_MS: &str = "20";

/// Minimum number of tests that run at a time. Most of the slow ones wait for leases and timeouts.
const MIN_TEST_THREADS: usize = 4;

/// Number of random steps in the explorer's short form. Small scopes are always explored completely.
const MODEL_STEPS: &str = "10000000";

/// Cargo's selection for the daemon with traces. It has all packages, so that libraries have the same features as
/// for the normal programs.
const TRACES: &str = "--workspace --features weir-node/otlp,weir-node/broken-rules --test otlp";

/// The directory below `target` with the programs of the fleets. The build of the tests replaces those in `debug`.
const FLEET_PROGRAMS: &str = "fleet-programs";

/// The shortest checks, and the builds that all other steps need.
const FIRST: &[Step] = &[
    ("format", || command(&mut shell::cargo("fmt --all --check"))),
    ("tidy", tidy::tally),
    ("alert rules and dashboard", alerts::tally),
    ("chart and manifests", chart::tally),
    // This runs before the normal programs are built, which replace its files.
    ("tests of a daemon with traces", traces),
    // With one test among the targets, libraries get the same features as for all tests.
    ("build of the programs", || {
        command(&mut shell::cargo("build --workspace --bins --test proto"))
    }),
];

/// The last build before the fleets, which then run the programs with the features that users get.
const PACKAGED: Step = ("build of the packaged programs", || {
    let tally = command(&mut package::build("dev"))?;
    programs::keep_in(FLEET_PROGRAMS)?;
    Ok(tally)
});

/// Steps that only compute.
const BACKGROUND: &[Step] = &[
    ("build of the tests", || {
        silent(&mut shell::cargo("build --workspace --all-targets --quiet"))
    }),
    ("clippy", || {
        let lints = "clippy --workspace --all-targets --quiet -- -D warnings";
        silent(&mut shell::cargo(lints))
    }),
    ("clippy of a daemon with traces", || {
        let lints = format!("clippy --quiet --lib {TRACES} -- -D warnings");
        silent(&mut shell::cargo(&lints))
    }),
    ("explorer of the protocol, short", || {
        let explorer = shell::beside("debug")?.join("weir-model-check");
        silent(Command::new(explorer).args(["--steps", MODEL_STEPS]))
    }),
    ("documentation", || {
        let mut cargo = shell::cargo("doc --workspace --no-deps --quiet");
        silent(cargo.env("RUSTDOCFLAGS", "-D warnings"))
    }),
];

/// Steps with whole fleets. They do not call Cargo, whose lock the background holds.
const FLEETS: &[Step] = &[
    ("fault scenarios, short", || {
        lab("weir-chaos", &["chaos", "--short", "--without-times"])
    }),
    ("fault scenario with a broken rule", || {
        lab("weir-chaos", &["chaos", "--broken", "--rule", BROKEN_RULE])
    }),
    ("fail2ban and CrowdSec", || {
        lab("weir-chaos", &["bans", "test"])
    }),
    ("applications behind the gateway, short", || {
        lab("weir-applications", &["test", "--short"])
    }),
    ("containers with Compose", compose),
    ("benchmark of decisions, short", || {
        short_bench(&programs::DECISIONS)
    }),
    ("benchmark of customers, short", || {
        short_bench(&programs::CUSTOMERS)
    }),
    ("benchmark of A/B tests, short", || {
        short_bench(&programs::EXPERIMENTS)
    }),
    ("benchmark of the views, short", || {
        short_bench(&programs::VIEWS)
    }),
    ("benchmark of the data plane, short", || {
        let short = [
            "data-plane",
            "--quick",
            "--gate-instructions",
            "--pairs",
            "1",
            "--window",
            BENCH_WINDOW_MS,
        ];
        lab("weir-bench", &short)
    }),
];

const TESTS: Step = ("tests", tests);

/// Steps that need the machine to themselves. The documents call Cargo, and the demonstration judges no times on a
/// busy machine.
const LAST: &[Step] = &[
    ("commands in documents", || {
        package::run(&package::Options { development: true })?;
        lab("weir-chaos", &["documents"])
    }),
    ("demonstration, short", || {
        lab("weir-chaos", &["demo", "--seconds", DEMO_SECONDS])
    }),
];

/// Runs all steps. The last line on standard output is `N passed, N failed`, with `, N skipped` if there are any.
pub(crate) fn run(options: &Options) -> Result<bool> {
    let further = if options.quick {
        Vec::new()
    } else {
        [Need::COMPOSE_TEST, &[Need::BanSources, Need::Applications]].concat()
    };
    setup::run(&[&[Need::Kernel], Need::CHECKS, &further].concat())?;
    let unless_quick = |steps| if options.quick { &[][..] } else { steps };
    let schedule = Schedule {
        first: &[FIRST, unless_quick(&[PACKAGED])].concat(),
        foreground: &[unless_quick(FLEETS), &[TESTS]].concat(),
        background: BACKGROUND,
        last: unless_quick(LAST),
    };
    let sum = schedule.run();
    println!("{sum}");
    Ok(sum.failed == 0)
}

/// Returns the number of tests that run at a time: one for each CPU, and at least [`MIN_TEST_THREADS`].
fn test_threads() -> usize {
    let cpus = std::thread::available_parallelism().map_or(1, usize::from);
    cpus.max(MIN_TEST_THREADS)
}

fn command(command: &mut Command) -> Result<Tally> {
    shell::watch(command).map(|()| Tally::of(true))
}

/// Runs a command of the background. Its output appears only if it fails.
fn silent(command: &mut Command) -> Result<Tally> {
    shell::silent(command).map(|()| Tally::of(true))
}

/// Tests the parts of the daemon that need the feature for traces. The same daemon later breaks a rule, which
/// saves a build.
fn traces() -> Result<Tally> {
    let tally = counted(&mut shell::cargo(&format!("test {TRACES}")))?;
    programs::keep_broken_daemon()?;
    Ok(tally)
}

/// Runs all tests of all packages, including those that need root, kernel features or ZooKeeper.
fn tests() -> Result<Tally> {
    let mut cargo = shell::cargo("test --workspace --no-fail-fast -- --test-threads");
    counted(cargo.arg(test_threads().to_string()))
}

/// Tests the fleet in containers, unless the kernel refuses what every container needs.
fn compose() -> Result<Tally> {
    const PROBE: &str = "group=/sys/fs/cgroup; [ ! -d $group/devices ] || group=$group/devices
                         mkdir -p $group/weir-probe; rmdir $group/weir-probe
                         ip link add probe type bridge; iptables --table nat --list";
    let mut probe = Command::new("unshare");
    probe.args("--net --mount --pid --uts --ipc --fork --mount-proc sh -ec".split(' '));
    let probed = probe.arg(PROBE).output().context("cannot run unshare")?;
    // Status 127 means that a program is missing, which is a failure of the test.
    if !matches!(probed.status.code(), Some(0 | 127)) {
        let reason = String::from_utf8_lossy(&probed.stderr);
        return Ok(Tally::skipped(&format!(
            "the kernel refuses containers: {}",
            reason.trim()
        )));
    }
    lab("weir-chaos", &["compose", "test"])
}

fn lab(program: &str, arguments: &[&str]) -> Result<Tally> {
    let mut lab = Command::new(shell::beside(FLEET_PROGRAMS)?.join(program));
    lab.env(programs::ALREADY_BUILT, "1");
    lab.env("PATH", setup::search_path()?);
    command(lab.current_dir(shell::root()).args(arguments))
}

fn short_bench(bench: &LoopbackBench) -> Result<Tally> {
    command(programs::loopback_bench(bench, FLEET_PROGRAMS)?.arg("--short"))
}

/// Counts the results of all test binaries, and prints the output as it arrives.
fn counted(cargo: &mut Command) -> Result<Tally> {
    let mut child = cargo
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .spawn()
        .context("cannot run cargo test")?;
    let stdout = child
        .stdout
        .take()
        .context("standard output is not piped")?;
    let mut tally = Tally::default();
    // Output from a binary's first failure to its result.
    let mut failures: Option<String> = None;
    for line in BufReader::new(stdout).lines() {
        let line = line?;
        if line == "failures:" {
            failures.get_or_insert_default();
        }
        if let Some(said) = &mut failures {
            said.push_str(&line);
            said.push('\n');
        }
        if let Some(counted) = libtest_result(&line) {
            tally += counted;
            tally.said += &failures.take().unwrap_or_default();
        }
        if !line.ends_with("... ok") && !line.is_empty() {
            eprintln!("{line}");
        }
    }
    let passed = child.wait()?.success();
    // A failure without test results, for example of a build, counts as one.
    if !passed && tally.failed == 0 {
        tally += Tally::of(false);
    }
    Ok(tally)
}

/// Parses `test result: ok. 12 passed; 0 failed; …`.
fn libtest_result(line: &str) -> Option<Tally> {
    let (_, counts) = line.strip_prefix("test result: ")?.split_once(". ")?;
    let count = |what: &str| {
        let count = counts
            .split("; ")
            .find_map(|part| part.strip_suffix(what))?;
        count.trim().parse().ok()
    };
    Some(Tally {
        passed: count("passed")?,
        failed: count("failed")?,
        ..Tally::default()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counts_what_libtest_reports() {
        let line = "test result: FAILED. 12 passed; 3 failed; 1 ignored; 0 measured; 0 filtered \
                    out; finished in 0.01s";
        assert_eq!(
            libtest_result(line),
            Some(Tally {
                passed: 12,
                failed: 3,
                ..Tally::default()
            })
        );
        assert_eq!(libtest_result("running 3 tests"), None);
        assert_eq!(libtest_result("test result: ok. nothing"), None);
    }

    #[test]
    fn output_of_failed_tests_is_kept() {
        let output = "echo 'test a ... ok'; echo failures:; echo why; echo failures:; echo '    b'
                      echo 'test result: FAILED. 1 passed; 1 failed; 0 ignored'; false";
        let tally = counted(Command::new("sh").args(["-c", output])).unwrap();
        assert_eq!((tally.passed, tally.failed), (1, 1));
        assert!(tally.said.starts_with("failures:\nwhy\n"), "{tally:?}");
    }
}
