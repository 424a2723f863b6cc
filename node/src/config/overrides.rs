//! Flags and environment variables, which take precedence over the file.

use std::{net::SocketAddr, path::PathBuf};

use clap::Args;
use weir_tls::FleetSecret;

use super::{XdpMode, address::socket_address};

/// Settings from the command line and the environment. A flag takes precedence over its variable, and both over
/// the node file.
#[derive(Args, Clone, Debug, Default, PartialEq, Eq)]
#[command(next_help_heading = "Instead of the node file")]
pub struct Overrides {
    /// The name of the fleet.
    #[arg(long, env = "WEIR_FLEET", value_name = "NAME")]
    pub fleet: Option<String>,
    /// An interface to enforce limits on, or default-route. Repeat the flag, or separate several with commas.
    #[arg(
        long = "interface",
        env = "WEIR_INTERFACES",
        value_name = "IF",
        value_delimiter = ','
    )]
    pub interfaces: Vec<String>,
    /// The directory for state that survives a reboot.
    #[arg(long, env = "WEIR_STATE_DIR", value_name = "DIR")]
    pub state_dir: Option<PathBuf>,
    /// The file with the fleet's secret, which `weir secret new` makes.
    #[arg(long, env = FleetSecret::VARIABLE, value_name = "FILE")]
    pub secret_file: Option<PathBuf>,
    /// Also accept callers without a secret, while a fleet is closed host by host.
    #[arg(
        long,
        env = "WEIR_INSECURE",
        value_name = "BOOL",
        num_args = 0..=1,
        default_missing_value = "true",
        value_parser = switch
    )]
    pub insecure: Option<bool>,
    /// The node's name for people.
    #[arg(long, env = "WEIR_NODE_NAME", value_name = "NAME")]
    pub name: Option<String>,
    /// The zone of this host: the group of hosts that may fail together.
    #[arg(long, env = "WEIR_ZONE", value_name = "NAME")]
    pub zone: Option<String>,
    /// The path of the local socket for operators.
    #[arg(long, env = "WEIR_ADMIN_SOCKET", value_name = "PATH")]
    pub admin_socket: Option<PathBuf>,
    /// ZooKeeper's servers, separated by commas.
    #[arg(long, env = "WEIR_ZOOKEEPER", value_name = "HOST:PORT,…")]
    pub zookeeper: Option<String>,
    /// The address to listen on for other nodes.
    #[arg(long, env = "WEIR_GRPC_LISTEN", value_name = "ADDRESS:PORT", value_parser = listen)]
    pub grpc_listen: Option<SocketAddr>,
    /// The address at which other nodes reach this node.
    #[arg(long, env = "WEIR_GRPC_ADVERTISE", value_name = "HOST:PORT")]
    pub grpc_advertise: Option<String>,
    /// The address to serve metrics, health and the console on.
    #[arg(long, env = "WEIR_HTTP_LISTEN", value_name = "ADDRESS:PORT", value_parser = listen)]
    pub http_listen: Option<SocketAddr>,
    /// The point in the packet's path at which the limiter runs.
    #[arg(long, env = "WEIR_XDP_MODE", value_name = "MODE", ignore_case = true)]
    pub xdp_mode: Option<XdpMode>,
    /// The mount point of bpffs, which is mounted if it is not yet.
    #[arg(long, env = "WEIR_BPFFS", value_name = "DIR")]
    pub bpffs: Option<PathBuf>,
}

fn listen(text: &str) -> Result<SocketAddr, String> {
    socket_address(text).map_err(|complaint| complaint.to_string())
}

/// Reads a truth value. A template leaves the variable empty for `false`.
fn switch(text: &str) -> Result<bool, &'static str> {
    match text.trim().to_ascii_lowercase().as_str() {
        "true" | "1" => Ok(true),
        "false" | "0" | "" => Ok(false),
        _ => Err("expected true or false"),
    }
}
