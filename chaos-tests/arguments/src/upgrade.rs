//! The arguments of `upgrade`.

use std::path::PathBuf;

use clap::{Args, Subcommand, ValueEnum};

/// The commit of the last release, from which a fleet must upgrade host by host.
pub const LAST_RELEASE: &str = "df983654";

/// The commands of `upgrade`.
#[derive(Debug, Subcommand)]
pub enum Upgrade {
    /// Build the last release from the history, and upgrade and close its fleets under traffic
    ///
    /// Example: cargo xtask upgrade test --json
    Test(UpgradeTest),
}

/// A part of `upgrade test`.
#[derive(Clone, Copy, Debug, ValueEnum)]
pub enum Part {
    /// Close an open fleet and gates with peers in two rounds, and change their secret in three
    Closing,
    /// Upgrade two regions with certificates, in an order in which each release leads the other
    Regions,
}

/// The options of `upgrade test`.
#[derive(Debug, Args)]
pub struct UpgradeTest {
    /// Begin with the programs of this commit
    #[arg(long, value_name = "COMMIT", default_value = LAST_RELEASE)]
    pub against: String,
    /// Daemon of that commit, with its other programs beside it, which `cargo xtask` builds
    #[arg(long, value_name = "FILE", hide = true)]
    pub against_node: Option<PathBuf>,
    /// Upgrade development builds, which are built sooner. On two slow CPUs, strict limits may then refuse requests
    #[arg(long)]
    pub development: bool,
    /// Run only this part
    #[arg(long, value_name = "PART")]
    pub only: Option<Part>,
    /// Print one JSON object on standard output
    #[arg(long)]
    pub json: bool,
}
