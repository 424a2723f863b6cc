//! Chores of the workspace: `cargo xtask …`.
//!
//! This program needs only a Rust toolchain, because it installs everything else. Chores with kernels and
//! fleets are in `weir-chaos`; this program builds it and then replaces itself with it.
#![forbid(unsafe_code)]

mod against;
mod alerts;
mod arm64;
mod chart;
mod check;
mod dependencies;
mod ebpf;
mod hosts;
mod metadata;
mod output;
mod package;
#[cfg(test)]
mod postinst_tests;
mod programs;
mod release;
mod release_number;
mod selection;
mod setup;
mod shell;
mod tally;
mod tidy;

use std::{env, ffi::OsString, process::ExitCode};

use anyhow::Result;
use clap::{Args, Parser, Subcommand};
use weir_chaos_arguments::hosts::Hosts;

use self::setup::Need;

/// Chores of the Weir workspace
#[derive(Debug, Parser)]
#[command(name = "cargo xtask", bin_name = "cargo xtask")]
struct Arguments {
    #[command(subcommand)]
    chore: Chore,
}

#[derive(Debug, Subcommand)]
enum Chore {
    /// Install every missing tool of the checks; other chores install only their own
    ///
    /// Example: cargo xtask setup
    Setup,
    /// Build the kernel programs and print their paths
    ///
    /// Example: cargo xtask ebpf
    Ebpf,
    /// Run `hosts test --short`: the defaults on Linux 6.1 in QEMU, and its verifier's instructions
    ///
    /// Example: cargo xtask old-kernel
    OldKernel(hosts::OldKernelOptions),
    #[command(flatten)]
    Lab(weir_chaos_arguments::Command),
    /// Test the gateway with real servers and clients
    ///
    /// Example: cargo xtask applications test --short
    #[command(subcommand, version, propagate_version = true)]
    Applications(weir_chaos_arguments::applications::Applications),
    /// Simulate whole fleets with every fault on one virtual clock
    ///
    /// Example: cargo xtask sim --faults all --nodes 50 --seeds 100 --ticks 600
    #[command(disable_help_flag = true)]
    Sim(ForwardedArguments),
    /// Explore small scopes of the protocol completely and larger ones at random
    ///
    /// Example: cargo xtask model --mutations --steps 10000000
    #[command(disable_help_flag = true)]
    Model(ForwardedArguments),
    /// Measure the data plane, the control plane, idle daemons, the gateway or the rate limit service
    ///
    /// Example: cargo xtask bench data-plane --quick
    #[command(subcommand, version)]
    Bench(Bench),
    /// Build the Debian package: programs, unit, examples
    ///
    /// Example: cargo xtask package
    Package(package::Options),
    /// Build archives and packages for x86_64 and arm64, and the chart, with checksums
    ///
    /// Example: cargo xtask release
    Release(release::Options),
    /// Copy the release's number from `Cargo.toml` into the chart, the images and the documents
    ///
    /// Example: cargo xtask version
    Version,
    /// Generate the manifests of `deploy/kubernetes` from the Helm chart
    ///
    /// Example: cargo xtask manifests
    Manifests,
    /// Run the suites that a change can affect, nearest first, for about five minutes
    ///
    /// The next call goes on with the suites that remain.
    ///
    /// Example: cargo xtask check
    ///
    /// Example: cargo xtask check --suite gateway::proxy
    Check(check::CheckOptions),
    /// Run every check; the last line is `N passed, N failed`
    ///
    /// Example: cargo xtask test --quick
    Test(check::TestOptions),
    /// Check licences, sources and security advisories of dependencies
    ///
    /// Example: cargo xtask dependencies
    Dependencies(dependencies::Options),
    /// Check architecture and style
    ///
    /// Example: cargo xtask tidy
    Tidy,
}

#[derive(Debug, Subcommand)]
enum Bench {
    /// Measure how quickly bans reach three hosts, and how exactly they end
    ///
    /// Example: cargo xtask bench bans
    Bans {
        /// Print one JSON object on standard output
        #[arg(long)]
        json: bool,
    },
    /// Compare the CPU time for each packet with an empty program and with other limiters
    ///
    /// Example: cargo xtask bench data-plane --quick
    ///
    /// Example: cargo xtask bench data-plane --against HEAD
    #[command(disable_help_flag = true)]
    DataPlane(ForwardedArguments),
    /// Measure the leader with many nodes and limits; this needs no root
    ///
    /// Example: cargo xtask bench control --nodes 10,100
    #[command(disable_help_flag = true)]
    Control(ForwardedArguments),
    /// Measure the calls of applications beside Redis and throttlecrab
    ///
    /// Example: cargo xtask bench decisions --parts cpu --servers weir,redis-increx
    #[command(disable_help_flag = true)]
    Decisions(ForwardedArguments),
    /// Measure minimums beside nginx, and overrides, usage records and API keys
    ///
    /// Example: cargo xtask bench customers --parts minimums,usage
    #[command(disable_help_flag = true)]
    Customers(ForwardedArguments),
    /// Measure the console in a browser, the heaviest keys, and the cost of being watched
    ///
    /// Example: cargo xtask bench views --parts screen,cost
    #[command(disable_help_flag = true)]
    Views(ForwardedArguments),
    /// Measure A/B tests: exact counts under failures, memory, and the cost of a flag
    ///
    /// Example: cargo xtask bench experiments --parts leader,reloads
    #[command(disable_help_flag = true)]
    Experiments(ForwardedArguments),
    /// Measure request limits in a fleet of three hosts
    ///
    /// Example: cargo xtask bench fleet
    #[command(disable_help_flag = true)]
    Fleet(ForwardedArguments),
    /// Compare Weir, nftables and hashlimit by the honest clients that pass in a flood
    ///
    /// Example: cargo xtask bench floods --rows random-10,dns
    ///
    /// Example: cargo xtask bench floods --rows random-100 --columns known --seconds 3600
    Floods(weir_chaos_arguments::floods::Floods),
    /// Measure the gateway beside other proxies
    ///
    /// Example: cargo xtask bench gateway --rivals nginx,envoy
    #[command(disable_help_flag = true)]
    Gateway(ForwardedArguments),
    /// Measure memory and CPU time of daemons without packets
    ///
    /// Example: cargo xtask bench idle
    #[command(disable_help_flag = true)]
    Idle(ForwardedArguments),
    /// Measure the time and memory that a daemon needs to load a long list in each form
    ///
    /// Example: cargo xtask bench lists --entries 100000
    #[command(disable_help_flag = true)]
    Lists(ForwardedArguments),
    /// Measure the rate limit service beside its rivals
    ///
    /// Example: cargo xtask bench ratelimit --parts speed
    #[command(disable_help_flag = true)]
    Ratelimit(ForwardedArguments),
    /// Measure three regions at real distances: the spread of changes, calls, a region's return, and loans
    ///
    /// Example: cargo xtask bench regions --parts changes --events 20
    Regions(weir_chaos_arguments::regions::Regions),
    /// Measure the throttle before an overloaded service
    ///
    /// Example: cargo xtask bench throttle --scenarios step,flood
    #[command(disable_help_flag = true)]
    Throttle(ForwardedArguments),
}

/// Arguments that another program parses.
#[derive(Debug, Args)]
struct ForwardedArguments {
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    arguments: Vec<OsString>,
}

fn main() -> ExitCode {
    match run(Arguments::parse().chore) {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => {
            eprintln!("error: {error:#}");
            ExitCode::FAILURE
        }
    }
}

/// Runs a chore. Returns false if a check failed.
fn run(chore: Chore) -> Result<bool> {
    match chore {
        Chore::Setup => {
            let mut needs = setup::of_checks(true);
            // The tools can be installed where the checks cannot run.
            needs.retain(|need| !matches!(need, Need::Kernel | Need::Debian));
            setup::run(&needs).map(|()| true)
        }
        Chore::Ebpf => ebpf::run().map(|()| true),
        Chore::OldKernel(options) => hosts::old_kernel(&options),
        Chore::Lab(weir_chaos_arguments::Command::Hosts(Hosts::Test(test))) => {
            hosts::become_test(test.selected(), env::args_os().skip(1))
        }
        Chore::Lab(command) => {
            command.check()?;
            programs::become_lab("weir-chaos", env::args_os().skip(1).collect())
        }
        Chore::Applications(weir_chaos_arguments::applications::Applications::Test(options)) => {
            programs::become_applications(&options, env::args_os().skip(2))
        }
        Chore::Package(options) => package::run(&options).map(|_| true),
        Chore::Release(options) => release::run(&options).map(|()| true),
        Chore::Version => release_number::write().map(|()| true),
        Chore::Manifests => chart::write_manifests().map(|()| true),
        Chore::Sim(forwarded) => programs::become_pure("weir-sim", &forwarded.arguments, false),
        Chore::Model(forwarded) => {
            programs::become_pure("weir-model-check", &forwarded.arguments, false)
        }
        Chore::Bench(bench) => measure(bench),
        Chore::Check(options) => check::check(&options),
        Chore::Test(options) => check::test(&options),
        Chore::Dependencies(options) => dependencies::run(&options),
        Chore::Tidy => tidy::run(),
    }
}

/// Runs a benchmark. Returns false if a result is wrong, or a count exceeds its bound.
fn measure(bench: Bench) -> Result<bool> {
    match bench {
        Bench::Bans { json } => {
            let words = "chaos --scenario ban-figures --events 100 --without-times".split(' ');
            let words = words.chain(json.then_some("--json"));
            programs::become_lab("weir-chaos", words.map(OsString::from).collect())
        }
        Bench::DataPlane(_) | Bench::Idle(_) | Bench::Lists(_) => {
            programs::become_lab("weir-bench", env::args_os().skip(2).collect())
        }
        Bench::Floods(floods) => {
            floods.check()?;
            programs::become_lab("weir-chaos", env::args_os().skip(2).collect())
        }
        Bench::Regions(_) => programs::become_lab("weir-chaos", env::args_os().skip(2).collect()),
        Bench::Control(rest) => programs::become_pure("weir-control-bench", &rest.arguments, true),
        Bench::Decisions(rest) => {
            programs::become_loopback_bench(&programs::DECISIONS, &rest.arguments)
        }
        Bench::Experiments(rest) => {
            programs::become_loopback_bench(&programs::EXPERIMENTS, &rest.arguments)
        }
        Bench::Views(rest) => programs::become_loopback_bench(&programs::VIEWS, &rest.arguments),
        Bench::Customers(rest) => {
            programs::become_loopback_bench(&programs::CUSTOMERS, &rest.arguments)
        }
        Bench::Fleet(rest) => programs::become_fleet_bench(&rest.arguments),
        Bench::Gateway(rest) => programs::become_proxy_bench("weir-gateway-bench", &rest.arguments),
        Bench::Throttle(rest) => {
            programs::become_proxy_bench("weir-throttle-bench", &rest.arguments)
        }
        Bench::Ratelimit(rest) => programs::become_ratelimit_bench(&rest.arguments),
    }
}

#[cfg(test)]
mod tests {
    use clap::error::ErrorKind;

    use super::*;

    fn parse(line: &str) -> Result<Chore, clap::Error> {
        let words = ["xtask"].into_iter().chain(line.split(' '));
        Arguments::try_parse_from(words).map(|arguments| arguments.chore)
    }

    #[test]
    fn help_and_wrong_usage_need_no_build() {
        for (line, kind) in [
            ("demo --help", ErrorKind::DisplayHelp),
            ("demo --version", ErrorKind::DisplayVersion),
            ("fleet up --help", ErrorKind::DisplayHelp),
            ("bench --help", ErrorKind::DisplayHelp),
            ("demo --nodse 3", ErrorKind::UnknownArgument),
            ("chaos --scenario leader-kiled", ErrorKind::InvalidValue),
            ("bench floods --rows botz", ErrorKind::InvalidValue),
            ("bench floods --seconds 0", ErrorKind::ValueValidation),
            ("applications test --help", ErrorKind::DisplayHelp),
            ("applications test djngo", ErrorKind::InvalidValue),
            ("demo --regions --nodes 5", ErrorKind::ArgumentConflict),
            ("bench regions --events 0", ErrorKind::ValueValidation),
            ("bench gatway", ErrorKind::InvalidSubcommand),
        ] {
            assert_eq!(parse(line).unwrap_err().kind(), kind, "{line}");
        }
    }

    #[test]
    fn impossible_values_are_refused_before_the_build() {
        for (line, reason) in [
            ("demo --nodes 0", "0 hosts: expected 1 to 50"),
            ("demo --nodes 1", "at least 2"),
            ("demo --seconds 5", "at least 16 s"),
            ("fleet up --zookeeper 2", "2 ZooKeeper servers"),
            ("fleet up --name Lab", "the name 'Lab'"),
            ("fleet up --limits /nonexistent", "cannot read /nonexistent"),
            ("fleet status --name absent", "fleet up --name absent"),
        ] {
            let Chore::Lab(command) = parse(line).unwrap() else {
                panic!("{line} is not a chore with real hosts");
            };
            let message = command.check().unwrap_err().to_string();
            assert!(message.contains(reason), "{line}: {message}");
        }
    }
}
