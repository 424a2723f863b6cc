//! The command lines of `weir-chaos` and `weir-applications`.
//!
//! Building them takes minutes on a new machine. `cargo xtask` parses the same arguments first, so that
//! help and errors come at once.
#![forbid(unsafe_code)]

pub mod applications;
pub mod chaos;
pub mod demo;
pub mod deployment;
pub mod fleet;
pub mod floods;
pub mod hosts;
pub mod regions;
pub mod size;
pub mod upgrade;

use std::path::PathBuf;

use anyhow::Result;
use clap::{Args, Subcommand};

use self::{
    chaos::Chaos,
    demo::Demo,
    deployment::{Bans, Compose, Kubernetes, Systemd},
    fleet::Fleet,
    hosts::Hosts,
    upgrade::Upgrade,
};

/// The chores with real hosts.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Watch a fleet share one budget and lose its leader
    ///
    /// Example: cargo xtask demo --nodes 3 --seconds 30
    ///
    /// Example: cargo xtask demo --regions
    #[command(version)]
    Demo(Demo),
    /// Create a fleet for manual tests: up, exec, traffic, status, down
    ///
    /// Example: cargo xtask fleet up --nodes 3
    #[command(subcommand, version, propagate_version = true)]
    Fleet(Fleet),
    /// Inject faults into a fleet, and check the traffic that the receivers count
    ///
    /// Example: cargo xtask chaos --scenario leader-killed --json
    #[command(version)]
    Chaos(Chaos),
    /// Run three hosts with ever new names and with kills, and check that nothing keeps growing
    ///
    /// Example: cargo xtask soak --minutes 120
    #[command(version)]
    Soak(Soak),
    /// Test the cluster of `deploy/compose` in containers, under a flood and with killed daemons
    ///
    /// Example: cargo xtask compose test
    #[command(subcommand, version, propagate_version = true)]
    Compose(Compose),
    /// Test the Helm chart and the plain manifests in a Kubernetes cluster of three nodes
    ///
    /// Example: cargo xtask kubernetes test
    #[command(subcommand, version, propagate_version = true)]
    Kubernetes(Kubernetes),
    /// Test the Debian package and its units on machines that boot with systemd
    ///
    /// Example: cargo xtask systemd test
    #[command(subcommand, version, propagate_version = true)]
    Systemd(Systemd),
    /// Test the files for fail2ban and CrowdSec with Debian's programs on three hosts
    ///
    /// Example: cargo xtask bans test
    #[command(subcommand, version, propagate_version = true)]
    Bans(Bans),
    /// Test the daemon on emulated network cards, other kernels and arm64
    ///
    /// Example: cargo xtask hosts test
    #[command(subcommand, version, propagate_version = true)]
    Hosts(Hosts),
    /// Upgrade a fleet of the last release, host by host and under traffic
    ///
    /// Example: cargo xtask upgrade test
    #[command(subcommand, version, propagate_version = true)]
    Upgrade(Upgrade),
    /// Run every command that a document shows
    ///
    /// Example: cargo xtask documents docs/start/packets.md
    #[command(version)]
    Documents(Documents),
}

impl Command {
    /// Fails if the arguments are well formed, but the command cannot succeed with them.
    pub fn check(&self) -> Result<()> {
        match self {
            Self::Demo(demo) => demo.check(),
            Self::Fleet(fleet) => fleet.check(),
            Self::Systemd(Systemd::Test(test)) => test.check(),
            Self::Bans(_)
            | Self::Chaos(_)
            | Self::Compose(_)
            | Self::Hosts(_)
            | Self::Kubernetes(_)
            | Self::Soak(_)
            | Self::Upgrade(_)
            | Self::Documents(_) => Ok(()),
        }
    }
}

/// The options of `soak`.
#[derive(Debug, Args)]
pub struct Soak {
    /// Length of the run. Histories that last an hour need two hours
    #[arg(long, default_value_t = 120, value_parser = clap::value_parser!(u64).range(3..=10_080))]
    pub minutes: u64,
    /// Print one JSON object on standard output
    #[arg(long)]
    pub json: bool,
}

/// The options of `documents`.
#[derive(Debug, Args)]
pub struct Documents {
    /// Only these documents, such as `docs/start/packets.md`
    pub documents: Vec<String>,
    /// Directory with the programs for the clean machines [default: those of this build]
    #[arg(long, value_name = "DIRECTORY")]
    pub programs: Option<PathBuf>,
    /// Print one JSON object on standard output
    #[arg(long)]
    pub json: bool,
}
