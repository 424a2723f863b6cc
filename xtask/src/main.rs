//! Chores of the workspace: `cargo xtask …`.
//!
//! This program needs only a Rust toolchain, because it installs everything else. Chores with kernels and
//! fleets are in `weir-chaos`; this program builds it and then replaces itself with it.

mod against;
mod alerts;
mod check;
mod dependencies;
mod ebpf;
mod old_kernel;
mod output;
mod package;
mod programs;
mod setup;
mod shell;
mod tally;
mod tidy;

use std::{ffi::OsString, process::ExitCode};

use anyhow::Result;
use clap::{Args, Parser, Subcommand};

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
    /// Load the kernel programs on Linux 6.1 in QEMU, and count the verifier's instructions
    ///
    /// Example: cargo xtask old-kernel
    OldKernel(old_kernel::Options),
    /// Watch a fleet share one budget and lose its leader
    ///
    /// Example: cargo xtask demo --nodes 3 --seconds 30
    #[command(disable_help_flag = true)]
    Demo(ForwardedArguments),
    /// Create a fleet for manual tests: up, exec, traffic, status, down
    ///
    /// Example: cargo xtask fleet up --nodes 3
    #[command(disable_help_flag = true)]
    Fleet(ForwardedArguments),
    /// Inject faults into a fleet, and check the traffic that the receivers count
    ///
    /// Example: cargo xtask chaos --scenario leader-killed --json
    #[command(disable_help_flag = true)]
    Chaos(ForwardedArguments),
    /// Test the cluster of `deploy/compose` in containers, under a flood and with killed daemons
    ///
    /// Example: cargo xtask compose test
    #[command(disable_help_flag = true)]
    Compose(ForwardedArguments),
    /// Run every command that a document shows
    ///
    /// Example: cargo xtask documents docs/tutorial.md
    #[command(disable_help_flag = true)]
    Documents(ForwardedArguments),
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
    ///
    /// Example: cargo xtask bench data-plane --against HEAD
    ///
    /// Example: cargo xtask bench control --nodes 10,100
    ///
    /// Example: cargo xtask bench fleet
    ///
    /// Example: cargo xtask bench gateway --rivals nginx,envoy
    ///
    /// Example: cargo xtask bench idle
    ///
    /// Example: cargo xtask bench ratelimit --parts speed
    ///
    /// Example: cargo xtask bench throttle --scenarios step,flood
    #[command(disable_help_flag = true)]
    Bench(ForwardedArguments),
    /// Build the Debian package: programs, unit, examples
    ///
    /// Example: cargo xtask package
    Package(package::Options),
    /// Run every check; the last line is `N passed, N failed`
    ///
    /// Example: cargo xtask test --quick
    Test(check::Options),
    /// Check licences, sources and security advisories of dependencies
    ///
    /// Example: cargo xtask dependencies
    Dependencies(dependencies::Options),
    /// Check architecture and style
    ///
    /// Example: cargo xtask tidy
    Tidy,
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
    let lab = |chore: &str, forwarded: ForwardedArguments| {
        programs::become_lab(
            "weir-chaos",
            [&[chore.into()], &forwarded.arguments[..]].concat(),
        )
    };
    match chore {
        Chore::Setup => setup::run(Need::CHECKS).map(|()| true),
        Chore::Ebpf => ebpf::run().map(|()| true),
        Chore::OldKernel(options) => old_kernel::run(&options),
        Chore::Demo(forwarded) => lab("demo", forwarded),
        Chore::Fleet(forwarded) => lab("fleet", forwarded),
        Chore::Chaos(forwarded) => lab("chaos", forwarded),
        Chore::Documents(forwarded) => lab("documents", forwarded),
        Chore::Compose(forwarded) => lab("compose", forwarded),
        Chore::Package(options) => package::run(&options).map(|()| true),
        Chore::Sim(forwarded) => programs::become_pure("weir-sim", &forwarded.arguments, false),
        Chore::Model(forwarded) => {
            programs::become_pure("weir-model-check", &forwarded.arguments, false)
        }
        Chore::Bench(forwarded) => match forwarded.arguments.split_first() {
            // This benchmark needs neither privileges nor a fleet.
            Some((what, rest)) if what == "control" => {
                programs::become_pure("weir-control-bench", rest, true)
            }
            Some((what, rest)) if what == "fleet" => programs::become_fleet_bench(rest),
            Some((what, rest)) if what == "gateway" => {
                programs::become_proxy_bench("weir-gateway-bench", &[], rest)
            }
            Some((what, rest)) if what == "throttle" => {
                // Its plots come from the package that has the receiver's kernel program.
                programs::become_proxy_bench("weir-throttle-bench", &[Need::BpfCompiler], rest)
            }
            Some((what, rest)) if what == "ratelimit" => programs::become_ratelimit_bench(rest),
            _ => programs::become_lab("weir-bench", forwarded.arguments),
        },
        Chore::Test(options) => check::run(&options),
        Chore::Dependencies(options) => dependencies::run(&options),
        Chore::Tidy => tidy::run(),
    }
}
