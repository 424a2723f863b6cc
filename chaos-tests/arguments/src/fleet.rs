//! The arguments of `fleet`.

use std::{
    fs,
    path::{Path, PathBuf},
};

use anyhow::{Context as _, Result, bail};
use clap::{Args, Subcommand};

use crate::size;

/// Directory with the files of all fleets on this machine. A reboot removes it, like the namespaces.
pub const DIRECTORY: &str = "/run/weir-fleets";
/// Prefix of the sources of test traffic.
pub const SOURCES: &str = "198.19.0.0/16";
/// UDP port of the flood and of the demonstration's limit.
pub const LIMITED_PORT: u16 = 53;
/// Name of the fleet if no option gives another.
const DEFAULT_NAME: &str = "lab";

/// The commands of `fleet`.
#[derive(Debug, Subcommand)]
pub enum Fleet {
    /// Create a fleet; it runs until `fleet down`
    ///
    /// Example: cargo xtask fleet up --nodes 3 --limits limits.toml
    Up(Up),
    /// Run a command on a host
    ///
    /// `weir` is on the path, and talks to the daemon of that host. Elsewhere it talks to the first host.
    ///
    /// Example: cargo xtask fleet exec host1 -- weir status
    Exec(Exec),
    /// Send UDP packets to a host, and count them before and behind its limiter
    ///
    /// Example: cargo xtask fleet traffic --to host1 --rate 90k --seconds 5
    Traffic(Traffic),
    /// Show the fleet: its hosts and clients, with their addresses
    Status(Which),
    /// Remove the fleet with all its processes
    Down(Which),
}

/// The options that all commands with a report share.
#[derive(Debug, Args)]
pub struct Which {
    /// Name of the fleet; several can run at a time
    #[arg(long, default_value = DEFAULT_NAME)]
    pub name: String,
    /// Print one JSON object on standard output
    #[arg(long)]
    pub json: bool,
}

/// The options of `fleet up`.
#[derive(Debug, Args)]
pub struct Up {
    /// Number of hosts
    #[arg(long, default_value_t = 3)]
    pub nodes: usize,
    /// Number of clients
    #[arg(long, default_value_t = 1)]
    pub clients: usize,
    /// Number of ZooKeeper servers
    #[arg(long, default_value_t = 1)]
    pub zookeeper: usize,
    /// Limits file to apply
    #[arg(long)]
    pub limits: Option<PathBuf>,
    /// Name of the fleet, and form of the output
    #[command(flatten)]
    pub which: Which,
}

/// The options of `fleet exec`.
#[derive(Debug, Args)]
pub struct Exec {
    /// A host, a client, a ZooKeeper server, or `router`
    pub node: String,
    /// The command and its arguments
    #[arg(last = true, required = true)]
    pub command: Vec<String>,
    /// Name of the fleet
    #[arg(long, default_value = DEFAULT_NAME)]
    pub name: String,
}

/// The options of `fleet traffic`.
#[derive(Debug, Args)]
pub struct Traffic {
    /// Name of the host
    #[arg(long)]
    pub to: String,
    /// Packets per second; a suffix k or M is allowed
    #[arg(long, value_parser = rate)]
    pub rate: f64,
    /// Duration in seconds
    #[arg(long, default_value_t = 10)]
    pub seconds: u64,
    /// Prefix of the source addresses
    #[arg(long, default_value = SOURCES)]
    pub sources: String,
    /// UDP destination port
    #[arg(long, default_value_t = LIMITED_PORT)]
    pub port: u16,
    /// Bytes of a frame, without its check sequence
    #[arg(long, default_value_t = 60)]
    pub size: usize,
    /// Name of the fleet
    #[arg(long, default_value = DEFAULT_NAME)]
    pub name: String,
    /// Print one JSON object on standard output
    #[arg(long)]
    pub json: bool,
}

impl Fleet {
    pub(crate) fn check(&self) -> Result<()> {
        match self {
            Self::Up(up) => {
                size::check_name(&up.which.name)?;
                size::check(up.nodes, up.clients, up.zookeeper)?;
                if let Some(path) = &up.limits {
                    // The file may be a pipe, which can be read only once.
                    fs::metadata(path)
                        .with_context(|| format!("cannot read {}", path.display()))?;
                }
            }
            Self::Exec(Exec { name, .. })
            | Self::Traffic(Traffic { name, .. })
            | Self::Status(Which { name, .. }) => {
                // A user who may not look is told about root later.
                if let Ok(false) = Path::new(DIRECTORY).join(name).try_exists() {
                    bail!(missing(name));
                }
            }
            Self::Down(_) => {}
        }
        Ok(())
    }
}

/// Returns the message for a fleet that does not exist.
pub fn missing(name: &str) -> String {
    let option = match name {
        DEFAULT_NAME => String::new(),
        _ => format!(" --name {name}"),
    };
    format!("no fleet '{name}': create one with `cargo xtask fleet up{option}`")
}

/// Parses a number with an optional `k` or `M`.
fn rate(text: &str) -> Result<f64> {
    let (digits, factor) = match text.strip_suffix(['k', 'M']) {
        Some(digits) if text.ends_with('k') => (digits, 1e3),
        Some(digits) => (digits, 1e6),
        None => (text, 1.0),
    };
    let rate = digits.parse::<f64>()? * factor;
    if rate.is_finite() && rate >= 0.0 {
        return Ok(rate);
    }
    bail!("a rate must be finite and not negative")
}

#[cfg(test)]
mod tests {
    use super::rate;

    #[test]
    fn reads_rates() {
        assert_eq!(rate("90k").unwrap(), 90_000.0);
        assert_eq!(rate("1.5M").unwrap(), 1_500_000.0);
        assert_eq!(rate("7").unwrap(), 7.0);
        for text in ["", "k", "-1", "inf", "NaN", "3G"] {
            assert!(rate(text).is_err(), "{text}");
        }
    }
}
