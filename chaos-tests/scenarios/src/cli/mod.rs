//! Command line.

mod chaos;
mod demo;
mod deployment;
mod documents;
mod fleet;
mod floods;
mod hosts;
mod regions;
mod session;
mod traffic;

use std::process::ExitCode;

use anyhow::{Context as _, Result};
use clap::{Parser, Subcommand};
use weir_chaos_arguments::{
    Command,
    deployment::{Bans, Compose, Kubernetes, Systemd},
    floods::Floods,
    hosts::Hosts,
    regions::Regions,
    upgrade::Upgrade,
};

use crate::{
    deployment::{bans, compose, kubernetes, systemd},
    interrupt, soak, upgrade,
};

/// Fleets of real hosts on one machine: network namespaces, XDP, ZooKeeper, traffic and faults
#[derive(Debug, Parser)]
#[command(name = "weir-chaos", version)]
struct Arguments {
    #[command(subcommand)]
    command: Chore,
}

#[derive(Debug, Subcommand)]
enum Chore {
    #[command(flatten)]
    Lab(Command),
    /// Compare limiters by the honest clients that pass in a flood
    Floods(Floods),
    /// Measure three regions at real distances
    Regions(Regions),
}

/// Runs the command that the arguments name.
pub fn main() -> ExitCode {
    let arguments = Arguments::parse();
    interrupt::run(|| match arguments.command {
        Chore::Lab(command) => run(command),
        Chore::Floods(arguments) => floods::run(&arguments),
        Chore::Regions(arguments) => regions::run(&arguments),
    })
}

/// Returns false if a check failed.
fn run(command: Command) -> Result<bool> {
    command.check()?;
    match command {
        Command::Fleet(command) => fleet::run(command),
        Command::Demo(arguments) => demo::run(arguments),
        Command::Chaos(arguments) => chaos::run(&arguments),
        Command::Compose(Compose::Test(test)) => {
            deployment::run(test.json, |findings| compose::test(&test.files, findings))
        }
        Command::Kubernetes(Kubernetes::Test(test)) => {
            deployment::run(test.common.json, |findings| {
                kubernetes::test(&test, findings)
            })
        }
        Command::Systemd(Systemd::Test(test)) => deployment::run(test.json, |findings| {
            systemd::test(test.from.as_deref(), findings)
        }),
        Command::Bans(Bans::Test(test)) => {
            deployment::run(test.json, |findings| bans::test(test.rival, findings))
        }
        Command::Soak(arguments) => deployment::run(arguments.json, |findings| {
            soak::run(arguments.minutes, findings)
        }),
        Command::Upgrade(Upgrade::Test(test)) => deployment::run(test.json, |findings| {
            let daemon = test.against_node.as_deref();
            let daemon = daemon
                .context("run `cargo xtask upgrade test`, which builds the earlier programs")?;
            upgrade::test(daemon, &test, findings)
        }),
        Command::Hosts(Hosts::Test(test)) => hosts::run(&test),
        Command::Documents(arguments) => documents::run(&arguments),
    }
}
