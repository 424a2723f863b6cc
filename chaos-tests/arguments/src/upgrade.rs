//! The arguments of `upgrade`.

use std::path::PathBuf;

use clap::{Args, Subcommand};

/// The commit of the last release, from which a fleet must upgrade host by host.
pub const LAST_RELEASE: &str = "df983654";

/// The commands of `upgrade`.
#[derive(Debug, Subcommand)]
pub enum Upgrade {
    /// Build the last release from the history, and upgrade its nodes and gates in two regions under traffic
    ///
    /// Example: cargo xtask upgrade test --json
    Test(UpgradeTest),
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
    /// Print one JSON object on standard output
    #[arg(long)]
    pub json: bool,
}
