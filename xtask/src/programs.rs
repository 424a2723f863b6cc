//! Builds programs of the workspace, and replaces this process with them.

use std::{ffi::OsString, os::unix::process::CommandExt as _, process::Command};

use anyhow::{Context as _, Result};

use crate::{against, output, package, setup, shell};

/// Builds all programs of a fleet.
const BUILD: &str = "build --package weir-node --package weir-gate --package weir --package weir-chaos --package weir-bench";

/// Installs missing tools, builds the programs of a fleet, and replaces this process with one of them. Returns
/// only on failure.
pub(crate) fn become_lab(program: &str, mut arguments: Vec<OsString>) -> Result<bool> {
    let mut command = Command::new(shell::beside("debug")?.join(program));
    if asks_for_help(&arguments) {
        build()?;
        return replace(command.args(arguments));
    }
    setup::run()?;
    let words: Vec<_> = arguments
        .iter()
        .map(|word| word.to_string_lossy())
        .collect();
    let breaks_rules = words
        .iter()
        .any(|word| word == "--broken" || word == "--without");
    let words: Vec<&str> = words.iter().map(|word| &**word).collect();
    match words[..] {
        ["compose", "test", ..] => setup::containers()?,
        ["documents", ..] => package::run(&package::Options { development: true })?,
        ["idle", ..] => {
            // Daemons are optimised, as in a release.
            shell::run(&mut shell::cargo(
                "build --release --package weir-node --package weir",
            ))?;
            command.env("WEIR_PROGRAMS", shell::beside("release")?);
        }
        _ => {}
    }
    if let Some(commit) = against::commit(&arguments) {
        arguments.extend(["--against-node".into(), against::daemon(commit)?.into()]);
    }
    if breaks_rules {
        build_broken()?;
    } else {
        build()?;
    }
    // Output files belong in `target` of the workspace, wherever this was called from.
    replace(command.args(arguments).current_dir(shell::root()))
}

/// Builds a program that needs only a Rust toolchain, and replaces this process with it. With `release` it is
/// optimised, without debug assertions. Returns only on failure.
pub(crate) fn become_pure(package: &str, arguments: &[OsString], release: bool) -> Result<bool> {
    let release = release && !asks_for_help(arguments);
    let mut cargo = shell::cargo("build --quiet --package");
    cargo.arg(package);
    if release {
        cargo.arg("--release");
    }
    shell::run(&mut cargo)?;
    let profile = if release { "release" } else { "debug" };
    replace(Command::new(shell::beside(profile)?.join(package)).args(arguments))
}

/// Installs Envoy and a rival, builds the rate limit service and its benchmark, and replaces this process with
/// the benchmark. Returns only on failure.
pub(crate) fn become_ratelimit_bench(arguments: &[OsString]) -> Result<bool> {
    const BENCH: &str = "weir-ratelimit-bench";
    if asks_for_help(arguments) {
        return become_pure(BENCH, arguments, false);
    }
    setup::run()?;
    let release = shell::beside("release")?;
    let mut bench = Command::new(release.join(BENCH));
    bench
        .env("WEIR_RATELIMIT", release.join("ratelimit"))
        .env("WEIR_ENVOY", setup::tools().join("envoy/_bin/envoy"))
        .env("WEIR_THROTTLECRAB", setup::throttlecrab()?);
    // No registry has this rival.
    bench.envs(shell::find("limitador-server").map(|path| ("WEIR_LIMITADOR", path)));
    shell::run(shell::cargo("build --release --package weir-gate --package").arg(BENCH))?;
    replace(bench.args(arguments))
}

/// Installs other proxies and `h2load`, builds the gate and its benchmark, and replaces this process with the
/// benchmark. Returns only on failure.
pub(crate) fn become_proxy_bench(package: &str, arguments: &[OsString]) -> Result<bool> {
    if asks_for_help(arguments) {
        return become_pure(package, arguments, false);
    }
    setup::run()?;
    setup::rival_proxies()?;
    let release = shell::beside("release")?;
    let build = "build --release --bin weir-gate --package weir-gate --bin";
    shell::run(shell::cargo(build).args([package, "--package", package]))?;
    let mut bench = Command::new(release.join(package));
    bench
        .env("WEIR_GATE", release.join("weir-gate"))
        .env("WEIR_TOOLS", setup::tools());
    replace(bench.args(arguments))
}

fn replace(command: &mut Command) -> Result<bool> {
    Err(command.exec()).with_context(|| format!("cannot run {command:?}"))
}

/// Returns whether the arguments ask for help, which needs only the programs.
fn asks_for_help(arguments: &[OsString]) -> bool {
    arguments
        .iter()
        .any(|word| word == "--help" || word == "-h")
}

/// Builds the programs of a fleet.
pub(crate) fn build() -> Result<()> {
    let begun = std::time::Instant::now();
    shell::run(&mut shell::cargo(BUILD))?;
    output::success(&format!("built ({:.1} s)", begun.elapsed().as_secs_f64()));
    Ok(())
}

/// Builds a daemon that can break a rule, and stores it under another name beside the normal one.
pub(crate) fn build_broken() -> Result<()> {
    shell::run(shell::cargo(BUILD).args(["--features", "weir-node/broken-rules"]))?;
    let daemon = shell::beside("debug")?.join("weir-node");
    let broken = daemon.with_file_name("weir-node-broken");
    std::fs::copy(&daemon, &broken).with_context(|| broken.display().to_string())?;
    // Restore the normal daemon.
    build()
}

/// Measures request limits in a real fleet. The measurements are tests of the gate that CI leaves out; an argument
/// selects those with this name.
pub(crate) fn become_fleet_bench(arguments: &[OsString]) -> Result<bool> {
    const PACKAGES: &str = "--release --package weir-node --package weir-gate --package weir";
    if asks_for_help(arguments) {
        println!(
            "Measures moves, failures, strict quotas and rollouts in a fleet of three hosts on loopback.\n"
        );
        println!("Example: cargo xtask bench fleet planned_moves");
        return Ok(true);
    }
    setup::run()?;
    shell::run(&mut shell::cargo(&format!("build {PACKAGES}")))?;
    let name = arguments.first().map(|name| name.to_string_lossy());
    let mut tests = shell::cargo(&format!(
        "test {PACKAGES} --test gateway -- --ignored --nocapture --test-threads 1"
    ));
    replace(tests.arg(format!("fleet::figures::{}", name.unwrap_or_default())))
}
