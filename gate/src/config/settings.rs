//! The content of a gate file, and its defaults.

use std::{
    net::{IpAddr, Ipv4Addr, SocketAddr},
    path::PathBuf,
};

use weir_counting::PeerTlsFiles;
use weir_serving::SocketAddress;

pub(super) use weir_proto::gate::DEFAULT_STATE_DIR;

/// The gate file that `weir-gate` reads by default.
pub const DEFAULT_PATH: &str = "/etc/weir/gate.toml";
/// The usual port between gates.
pub const PEERS_PORT: u16 = 7947;
pub(super) const DEFAULT_NODE_SOCKET: &str = "/run/weir/gate.sock";

pub(super) const DEFAULT_ADMIN: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 9601);

/// A checked gate file.
#[derive(Clone)]
pub struct Config {
    /// The requests file of a gate without a fleet.
    pub requests: Option<PathBuf>,
    /// The directory for counters that outlast the process.
    pub state_dir: PathBuf,
    /// True if the file sets it.
    pub has_state_dir: bool,
    /// The directory with a file for each `{secret:NAME}`.
    pub secrets: Option<PathBuf>,
    /// The socket of this host's node.
    pub node_socket: PathBuf,
    /// The addresses for HTTP.
    pub http: Vec<SocketAddr>,
    /// The addresses for HTTPS.
    pub https: Vec<SocketAddr>,
    /// The settings of the proxy.
    pub proxy: weir_proxy::Settings,
    /// The directories of the Unix sockets that endpoints may name, if the file lists them.
    pub socket_directories: Option<Vec<PathBuf>>,
    /// The address for other gates.
    pub peers_listen: Option<SocketAddr>,
    /// The address at which other gates of a fleet reach this one.
    pub advertise: Option<String>,
    /// All gates, if there is no fleet.
    pub members: Vec<String>,
    /// The certificates for other gates.
    pub peers_tls: Option<PeerTlsFiles>,
    /// Envoy's rate limit service.
    pub ratelimit: Option<RateLimit>,
    /// The ports for applications.
    pub api: Api,
    /// The file for usage records; `-` is standard output.
    pub usage_log: Option<PathBuf>,
    /// The address for metrics and health.
    pub admin: Port,
    /// The file with the token for the console.
    pub admin_token_file: Option<PathBuf>,
}

/// An address with a default.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Port {
    /// The gate does not start without it.
    Given(SocketAddr),
    /// The gate starts without it if it is in use, since gates on one host share the default.
    Default(SocketAddr),
}

/// `[ratelimit]`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RateLimit {
    /// The address for Envoy.
    pub listen: SocketAddress,
    /// The directory of limits files.
    pub files: PathBuf,
}

/// `[api]`. Without `token_file`, both addresses are local.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Api {
    /// The address for clients of Redis.
    pub redis: Option<SocketAddress>,
    /// The address for clients of HTTP.
    pub http: Option<SocketAddress>,
    /// The file with the token that callers must send.
    pub token_file: Option<PathBuf>,
}

impl Api {
    /// The usual address for clients of Redis.
    pub const USUAL_REDIS: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 9603);
    /// The usual address for clients of HTTP.
    pub const USUAL_HTTP: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 9602);

    /// Returns true if it names an address.
    #[must_use]
    pub const fn has_port(&self) -> bool {
        self.redis.is_some() || self.http.is_some()
    }
}
