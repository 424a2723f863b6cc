//! Builds programs of the workspace, and replaces this process with them.

use std::{
    env,
    ffi::OsString,
    os::unix::process::CommandExt as _,
    process::{self, Command, Stdio},
    time::Instant,
};

use anyhow::{Context as _, Result};
use weir_chaos_arguments::{applications, upgrade::LAST_RELEASE};

use crate::{
    against, output, package,
    selection::{self, SIMULATORS, Selection},
    setup::{self, Need},
    shell,
};

/// Environment variable that says that all development programs are built. The test of the documents calls
/// many chores with `--help`, and none of them should compile anything.
pub(crate) const ALREADY_BUILT: &str = "WEIR_ALREADY_BUILT";

/// Installs missing tools, builds the programs that a chore with real hosts runs, and replaces this process
/// with one of them. Returns only on failure.
pub(crate) fn become_lab(program: &str, mut arguments: Vec<OsString>) -> Result<bool> {
    let mut command = Command::new(shell::beside("debug")?.join(program));
    if only_prints(&arguments) {
        if !is_already_built() {
            setup::run(&[Need::BpfCompiler])?;
            build(&[program])?;
        }
        return replace(command.args(arguments));
    }
    let words: Vec<_> = arguments
        .iter()
        .map(|word| word.to_string_lossy())
        .collect();
    let words: Vec<&str> = words.iter().map(|word| &**word).collect();
    let needs = needs_of(&words);
    setup::check(&needs)?;
    let is_upgrade = words.first() == Some(&"upgrade");
    let former_commit = against::commit(&arguments)
        .or_else(|| is_upgrade.then(|| LAST_RELEASE.into()))
        .map(against::full_id)
        .transpose()?;
    setup::run(&needs)?;
    if program == "weir-bench" {
        exit_on_wrong_usage(program, &arguments)?;
    }
    let is_chaos = words.first() == Some(&"chaos");
    let former_programs: &[&str] = match words[..] {
        ["upgrade", ..] => &["weir-gate", "weir"],
        ["chaos", ..] => &["weir-gate"],
        _ => &[],
    };
    // On two CPUs, six unoptimised hosts may respond so late that their leader takes one for lossy.
    let is_optimised =
        matches!(words[..], ["regions" | "upgrade", ..]) && !words.contains(&"--development");
    let former_daemon = former_commit
        .map(|commit| against::daemon(commit, former_programs, is_optimised))
        .transpose()?;
    match words[..] {
        ["documents", ..] => {
            build(&[])?;
            build(&SIMULATORS)?;
            package::run(&package::Options { development: true })?;
            command.env(ALREADY_BUILT, "1");
            command.env("PATH", setup::search_path()?);
        }
        ["idle" | "lists", ..] | ["chaos", "--scenario", "ban-figures", "--events", ..] => {
            build(&[program])?;
            // Daemons are optimised, as in a release.
            build_release(&["weir-node", "weir"])?;
            command.env("WEIR_PROGRAMS", shell::beside("release")?);
        }
        _ if is_optimised => {
            build(&[program])?;
            build_release(&["weir-node", "weir-gate", "weir"])?;
            command.env("WEIR_PROGRAMS", shell::beside("release")?);
        }
        ["fleet", "status" | "down", ..] => build(&[program])?,
        ["fleet" | "soak", ..] => build(&[program, "weir-node", "weir", "weir-gate"])?,
        ["kubernetes", ..] if words.contains(&"--ratelimit") => {
            build(&[program, "ratelimit"])?;
            command.env("PATH", setup::search_path()?);
        }
        ["compose" | "kubernetes", ..] => {
            build(&[program, "weir-node", "weir", "weir-gate", "ratelimit"])?;
            command.env("PATH", setup::search_path()?);
        }
        ["systemd", ..] => {
            build(&[program])?;
            package::run(&package::Options {
                development: words.contains(&"--development"),
            })?;
        }
        _ => {
            let breaks_rule =
                |word: &&str| *word == "--broken" || word.split('=').next() == Some("--without");
            if words.iter().any(breaks_rule) {
                shell::run(&mut Selection::SpecialDaemon.cargo("build --bin weir-node")?)?;
                selection::link_special_daemon()?;
            }
            let gate = (is_chaos || needs.contains(&Need::Distance)).then_some("weir-gate");
            let packages = [program, "weir-node", "weir"].into_iter().chain(gate);
            build(&packages.collect::<Vec<_>>())?;
        }
    }
    // Output files belong in `target` of the workspace, wherever this was called from. `fleet` writes none, and
    // its paths are the caller's.
    if words.first() != Some(&"fleet") {
        command.current_dir(shell::root());
    }
    if let Some(daemon) = former_daemon {
        arguments.extend(["--against-node".into(), daemon.into()]);
    }
    replace(command.args(arguments))
}

/// Returns the needs of the chore that these arguments of `weir-chaos` or `weir-bench` select.
fn needs_of(words: &[&str]) -> Vec<Need> {
    let further: &[Need] = match words {
        ["fleet", "status", ..] => return vec![Need::BpfCompiler, Need::Namespaces],
        ["chaos", options @ ..] if runs_fail2ban(options) => &[
            Need::ZooKeeper,
            Need::Faults,
            Need::Distance,
            Need::BanSources,
        ],
        ["chaos", ..] => &[Need::ZooKeeper, Need::Faults, Need::Distance],
        ["upgrade", ..] => &[Need::ZooKeeper, Need::Distance],
        ["demo", ..] if words.contains(&"--regions") => &[Need::ZooKeeper, Need::Distance],
        ["regions", ..] => &[Need::ZooKeeper, Need::Distance, Need::DebianRedis],
        ["bans", ..] => &[Need::Debian, Need::ZooKeeper, Need::BanSources],
        ["floods", ..] => &[Need::ZooKeeper, Need::Netfilter, Need::Dns],
        ["compose", ..] => Need::COMPOSE_TEST,
        ["kubernetes", ..] => &[
            Need::Debian,
            Need::Containers,
            Need::Kubernetes,
            Need::Helm,
            Need::Envoy,
            Need::Documents,
        ],
        ["systemd", ..] => &[Need::Debian, Need::Packager, Need::Machines],
        ["data-plane", ..] if words.contains(&"--bans") => &[Need::Netfilter, Need::XdpFilter],
        ["data-plane" | "lists", ..] => &[Need::Netfilter],
        ["documents", ..] => &[
            Need::ZooKeeper,
            Need::Distance,
            Need::Packager,
            Need::Documents,
            Need::Envoy,
            Need::RedisClient,
        ],
        _ => &[Need::ZooKeeper],
    };
    [
        &[Need::Kernel, Need::BpfCompiler, Need::Namespaces],
        further,
    ]
    .concat()
}

/// Returns true if these options of `chaos` include the one scenario with fail2ban.
fn runs_fail2ban(options: &[&str]) -> bool {
    let has = |name: &str| options.iter().any(|word| word.contains(name));
    has("region-cut-off") || !["--scenario", "--short", "--broken"].into_iter().any(has)
}

/// Installs real applications, builds the gate, and replaces this process with their test. Returns only on
/// failure.
pub(crate) fn become_applications(
    options: &applications::Test,
    arguments: impl Iterator<Item = OsString>,
) -> Result<bool> {
    const TEST: &str = "weir-applications";
    setup::run(&[
        Need::Kernel,
        Need::Debian,
        Need::Namespaces,
        Need::BpfCompiler,
        Need::ZooKeeper,
        Need::Applications,
        Need::RedisClient,
    ])?;
    if options.needs_compiled_clients() {
        setup::run(&[Need::CompiledClients])?;
    }
    if options.needs_throttlecrab() {
        setup::run(&[Need::RivalLimiter])?;
    }
    build(&[TEST, "weir", "weir-gate", "weir-node"])?;
    let mut test = Command::new(shell::beside("debug")?.join(TEST));
    replace(test.env("PATH", setup::search_path()?).args(arguments))
}

/// Builds a program that needs only a Rust toolchain, and replaces this process with it. With `release` it is
/// optimised, without debug assertions. Returns only on failure.
pub(crate) fn become_pure(package: &str, arguments: &[OsString], release: bool) -> Result<bool> {
    let profile = if release && !only_prints(arguments) {
        shell::run(shell::cargo("build --release --package").arg(package))?;
        "release"
    } else {
        if !is_already_built() {
            shell::run(development(&[package])?.arg("--quiet"))?;
        }
        "debug"
    };
    replace(Command::new(shell::beside(profile)?.join(package)).args(arguments))
}

/// Installs Envoy and a rival, builds the rate limit service and its benchmark, and replaces this process with
/// the benchmark. Returns only on failure.
pub(crate) fn become_ratelimit_bench(arguments: &[OsString]) -> Result<bool> {
    const BENCH: &str = "weir-ratelimit-bench";
    if only_prints(arguments) {
        return become_pure(BENCH, arguments, false);
    }
    let needs = [Need::Envoy, Need::RivalLimiter];
    setup::check(&needs)?;
    exit_on_wrong_usage(BENCH, arguments)?;
    setup::run(&needs)?;
    let release = shell::beside("release")?;
    let tools = setup::tools();
    let mut bench = Command::new(release.join(BENCH));
    bench
        .env("WEIR_RATELIMIT", release.join("ratelimit"))
        .env("WEIR_ENVOY", tools.join("envoy/_bin/envoy"))
        .env("WEIR_THROTTLECRAB", tools.join("bin/throttlecrab-server"));
    // No registry has this rival.
    bench.envs(shell::find("limitador-server").map(|path| ("WEIR_LIMITADOR", path)));
    if let Some(commit) = against::commit(arguments) {
        bench.env("WEIR_FORMER_RATELIMIT", against::ratelimit(commit)?);
    }
    build_with_bench("ratelimit", BENCH)?;
    replace(bench.args(arguments))
}

/// Installs other proxies and `h2load`, builds the gate and its benchmark, and replaces this process with the
/// benchmark. Returns only on failure.
pub(crate) fn become_proxy_bench(package: &str, arguments: &[OsString]) -> Result<bool> {
    if only_prints(arguments) {
        return become_pure(package, arguments, false);
    }
    let needs = [
        Need::Envoy,
        Need::Proxies,
        Need::RivalProxies,
        Need::Valgrind,
    ];
    setup::check(&needs)?;
    exit_on_wrong_usage(package, arguments)?;
    setup::run(&needs)?;
    build_with_bench("weir-gate", package)?;
    let release = shell::beside("release")?;
    let mut bench = Command::new(release.join(package));
    bench
        .env("WEIR_GATE", release.join("weir-gate"))
        .env("WEIR_TOOLS", setup::tools());
    replace(bench.args(arguments))
}

/// A benchmark that runs fleets on loopback, and has a short form.
pub(crate) struct LoopbackBench {
    /// The first argument of the common program.
    name: &'static str,
    /// The further needs of its full form.
    rivals: &'static [Need],
}

impl LoopbackBench {
    /// The program that contains all these benchmarks.
    const PROGRAM: &str = "weir-loopback-bench";
    /// The programs of a run.
    pub(crate) const PROGRAMS: [&str; 4] = [Self::PROGRAM, "weir-node", "weir-gate", "weir"];
}

pub(crate) const DECISIONS: LoopbackBench = LoopbackBench {
    name: "decisions",
    rivals: &[Need::RivalRedis, Need::DebianRedis, Need::RivalLimiter],
};

pub(crate) const CUSTOMERS: LoopbackBench = LoopbackBench {
    name: "customers",
    rivals: &[Need::Proxies, Need::RivalProxies, Need::Valgrind],
};

pub(crate) const EXPERIMENTS: LoopbackBench = LoopbackBench {
    name: "experiments",
    rivals: &[Need::Valgrind],
};

pub(crate) const VIEWS: LoopbackBench = LoopbackBench {
    name: "views",
    rivals: &[Need::Browser, Need::RivalProxies, Need::Valgrind],
};

/// Installs the rivals of a benchmark, builds it and a fleet's programs, and replaces this process with it. Returns
/// only on failure.
pub(crate) fn become_loopback_bench(bench: &LoopbackBench, arguments: &[OsString]) -> Result<bool> {
    let with_name = [&[bench.name.into()], arguments].concat();
    if only_prints(arguments) {
        return become_pure(LoopbackBench::PROGRAM, &with_name, false);
    }
    let is_short = arguments.iter().any(|word| word == "--short");
    let mut needs = vec![
        Need::Kernel,
        Need::BpfCompiler,
        Need::Namespaces,
        Need::ZooKeeper,
    ];
    if !is_short {
        needs.extend(bench.rivals);
    }
    setup::check(&needs)?;
    exit_on_wrong_usage(LoopbackBench::PROGRAM, &with_name)?;
    setup::run(&needs)?;
    let profile = if is_short {
        build(&LoopbackBench::PROGRAMS)?;
        "debug"
    } else {
        build_release(&LoopbackBench::PROGRAMS)?;
        "release"
    };
    replace(loopback_bench(bench, profile)?.args(arguments))
}

/// Returns the command of a benchmark, whose programs are in this directory below `target`.
pub(crate) fn loopback_bench(bench: &LoopbackBench, directory: &str) -> Result<Command> {
    let built = shell::beside(directory)?;
    let mut command = Command::new(built.join(LoopbackBench::PROGRAM));
    command
        .arg(bench.name)
        .env("WEIR_GATE", built.join("weir-gate"))
        .env("WEIR_TOOLS", setup::tools());
    Ok(command)
}

/// Lets the development build of a benchmark parse its arguments, and exits if it refuses them. The builds that
/// follow take much longer.
fn exit_on_wrong_usage(bench: &str, arguments: &[OsString]) -> Result<()> {
    build(&[bench])?;
    let mut parser = Command::new(shell::beside("debug")?.join(bench));
    parser.args(arguments).arg("--help").stdout(Stdio::null());
    let status = parser
        .status()
        .with_context(|| format!("cannot run {bench}"))?;
    if !status.success() {
        process::exit(status.code().unwrap_or(1));
    }
    Ok(())
}

/// Builds the release of these programs, each of which has the name of its package.
fn build_release(programs: &[&str]) -> Result<()> {
    let targets = (programs.iter()).flat_map(|name| ["--package", name, "--bin", name]);
    shell::run(shell::cargo("build --release").args(targets))
}

/// Builds the release of one program of the gate, and a benchmark.
fn build_with_bench(program: &str, bench: &str) -> Result<()> {
    let mut cargo = shell::cargo("build --release --package weir-gate --bin");
    shell::run(cargo.args([program, "--package", bench, "--bin", bench]))
}

/// Measures request limits in a real fleet. The measurements are tests of the gate that CI leaves out; an argument
/// selects those with this name.
pub(crate) fn become_fleet_bench(arguments: &[OsString]) -> Result<bool> {
    const PACKAGES: &str = "--release --package weir-node --package weir-gate --package weir";
    if only_prints(arguments) {
        println!(
            "Measures moves, failures, strict quotas and rollouts in a fleet of three hosts on loopback.\n"
        );
        println!("Example: cargo xtask bench fleet planned_moves");
        return Ok(true);
    }
    setup::run(&[Need::BpfCompiler, Need::ZooKeeper])?;
    shell::run(&mut shell::cargo(&format!("build {PACKAGES}")))?;
    let name = arguments.first().map(|name| name.to_string_lossy());
    let mut tests = shell::cargo(&format!(
        "test {PACKAGES} --test gate -- --ignored --nocapture --test-threads 1"
    ));
    replace(tests.arg(format!("fleet::figures::{}", name.unwrap_or_default())))
}

/// Replaces this process with a command. Returns only on failure.
pub(crate) fn replace(command: &mut Command) -> Result<bool> {
    Err(command.exec()).with_context(|| format!("cannot run {command:?}"))
}

/// Returns whether the arguments ask for a text that needs only the program. The words after `--` belong to
/// another program.
fn only_prints(arguments: &[OsString]) -> bool {
    let mut own = arguments.iter().take_while(|word| *word != "--");
    own.any(|word| word == "--help" || word == "-h" || word == "--list")
}

fn is_already_built() -> bool {
    env::var_os(ALREADY_BUILT).is_some()
}

/// Builds these development programs, which must be of one [`Selection`].
pub(crate) fn build(programs: &[&str]) -> Result<()> {
    let begun = Instant::now();
    shell::run(&mut development(programs)?)?;
    output::success(&format!("built ({:.1} s)", begun.elapsed().as_secs_f64()));
    Ok(())
}

/// Returns the command for a development build of these programs, or of all except the simulators.
pub(crate) fn development(programs: &[&str]) -> Result<Command> {
    let Some(first) = programs.first() else {
        return Selection::Product.cargo("build --bins");
    };
    Selection::of(first).cargo(&format!("build --bin {}", programs.join(" --bin ")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_demonstration_needs_no_tools_of_tests() {
        let needs = needs_of(&["demo", "--nodes", "5"]);
        assert_eq!(
            needs,
            [
                Need::Kernel,
                Need::BpfCompiler,
                Need::Namespaces,
                Need::ZooKeeper
            ]
        );
    }

    #[test]
    fn the_checks_provide_for_every_chore_that_they_run() {
        for chore in ["chaos --short", "documents", "demo", "data-plane"] {
            for need in needs_of(&Vec::from_iter(chore.split(' '))) {
                let is_provided = need == Need::Kernel || Need::CHECKS.contains(&need);
                assert!(is_provided, "{chore} needs {need:?}");
            }
        }
    }

    #[test]
    fn options_after_two_dashes_belong_to_the_command_on_the_host() {
        let prints =
            |line: &str| only_prints(&line.split(' ').map(OsString::from).collect::<Vec<_>>());
        assert!(prints("fleet exec --help"));
        assert!(prints("chaos --list"));
        assert!(!prints("fleet exec host1 -- weir --help"));
    }
}
