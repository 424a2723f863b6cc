//! The commands that run the files of `deploy/`.

use std::path::PathBuf;

use anyhow::{Result, ensure};
use clap::{Args, Subcommand};

/// The commands of `compose`.
#[derive(Debug, Subcommand)]
pub enum Compose {
    /// Build the images, run the demonstration and its document, and kill daemons under a flood
    ///
    /// Example: cargo xtask compose test --json
    Test(ContainerTest),
}

/// The commands of `kubernetes`.
#[derive(Debug, Subcommand)]
pub enum Kubernetes {
    /// Start a cluster, install the chart, upgrade it under load, apply the manifests, and keep quotas behind Envoy
    ///
    /// Example: cargo xtask kubernetes test --json
    Test(KubernetesTest),
}

/// The commands of `systemd`.
#[derive(Debug, Subcommand)]
pub enum Systemd {
    /// Boot machines, follow the tutorial, upgrade the package under load, reload, stop and purge
    ///
    /// Example: cargo xtask systemd test --json
    Test(SystemdTest),
}

/// The commands of `bans`.
#[derive(Debug, Subcommand)]
pub enum Bans {
    /// Ban, prolong and unban through fail2ban and CrowdSec, and check the packets that each host receives
    ///
    /// Example: cargo xtask bans test --json
    Test(BansTest),
}

/// The options of `bans test`.
#[derive(Debug, Args)]
pub struct BansTest {
    /// Also compare the delays with those of CrowdSec's firewall bouncer, which takes some minutes
    #[arg(long)]
    pub rival: bool,
    /// Print one JSON object on standard output
    #[arg(long)]
    pub json: bool,
}

/// The options of a test with images.
#[derive(Debug, Args)]
pub struct ContainerTest {
    /// Directory for logs, and for the images of the test's own Docker daemon
    #[arg(long, default_value = "target/compose")]
    pub files: PathBuf,
    /// Print one JSON object on standard output
    #[arg(long)]
    pub json: bool,
}

/// The options of `kubernetes test`.
#[derive(Debug, Args)]
pub struct KubernetesTest {
    /// Test only the rate limit service behind Envoy, while its pods are killed, scaled and replaced
    #[arg(long)]
    pub ratelimit: bool,
    /// Test only two regions that the chart installs
    #[arg(long, conflicts_with = "ratelimit")]
    pub regions: bool,
    /// The options of every test with images.
    #[command(flatten)]
    pub common: ContainerTest,
}

/// The options of `systemd test`.
#[derive(Debug, Args)]
pub struct SystemdTest {
    /// Test the package of a development build, which is built sooner
    #[arg(long)]
    pub development: bool,
    /// Install this older package first, and upgrade from it
    #[arg(long, value_name = "FILE")]
    pub from: Option<PathBuf>,
    /// Print one JSON object on standard output
    #[arg(long)]
    pub json: bool,
}

impl SystemdTest {
    pub(crate) fn check(&self) -> Result<()> {
        if let Some(file) = &self.from {
            ensure!(
                file.is_file(),
                "--from: there is no file {}",
                file.display()
            );
        }
        Ok(())
    }
}
