//! Settings of the counters, and their errors.

use std::{
    io,
    net::{SocketAddr, TcpListener},
    path::PathBuf,
    sync::Arc,
    time::Duration,
};

use thiserror::Error;
use tokio::sync::watch;
use weir_tls::FleetSecret;

/// Default of [`Settings::max_keys`].
pub const DEFAULT_MAX_KEYS: usize = 1_000_000;
/// Default of [`Settings::timeout`]: half of the time that Envoy waits by default.
pub const DEFAULT_TIMEOUT: Duration = Duration::from_millis(10);

/// The socket on which a gate of a fleet listens for other gates, while it has one. The counters open and close it, and
/// a reload passes it on.
pub type SharedPort = watch::Sender<Option<Arc<TcpListener>>>;

/// Settings of a server's counters.
#[derive(Clone)]
pub struct Settings {
    /// All servers as `HOST:PORT`, this one included. Empty: this server counts alone.
    pub peers: Vec<String>,
    /// The address on which other servers reach this one. Default: found in `peers`.
    pub listen: Option<SocketAddr>,
    /// A socket that listens already, in place of `listen`. An earlier process may share it.
    pub listener: Option<Arc<TcpListener>>,
    /// The fleet whose leader names the owners, in place of `peers` and `secret`.
    pub fleet: Option<FleetSettings>,
    /// The directory in which a server without a fleet keeps its counters. Default: none.
    pub directory: Option<PathBuf>,
    /// Files for mutual TLS. They have priority over all secrets.
    pub tls: Option<PeerTlsFiles>,
    /// The seed of all keys; equal on all servers. Without a secret file it also gives TLS.
    pub secret: Option<String>,
    /// The secret that gives TLS to a server with `peers`. Default: [`FleetSecret::DEFAULT_PATH`], if it exists.
    pub secret_file: Option<PathBuf>,
    /// True if a server without `tls` also uses plain text.
    pub is_insecure: bool,
    /// Maximum number of keys of one limit on this server. All limits together may have twice as many.
    pub max_keys: usize,
    /// Maximum time that a request waits for owners. After it this server decides by its share.
    pub timeout: Duration,
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            peers: Vec::new(),
            listen: None,
            listener: None,
            fleet: None,
            directory: None,
            tls: None,
            secret: None,
            secret_file: None,
            is_insecure: false,
            max_keys: DEFAULT_MAX_KEYS,
            timeout: DEFAULT_TIMEOUT,
        }
    }
}

/// Settings of a gate in a fleet.
#[derive(Clone, Debug)]
pub struct FleetSettings {
    /// The node's socket for gates.
    pub socket: PathBuf,
    /// The directory for the file of counters.
    pub state_dir: PathBuf,
    /// The `HOST:PORT` at which other gates reach this one. Default: the address on which it listens, or else the
    /// host that its node advertises.
    pub advertise: Option<String>,
    /// The socket for other gates, unless [`Settings::listener`] is one. It may be open already.
    pub port: SharedPort,
    /// The latest departure of the host from a fleet that the files have followed, in milliseconds since 1970.
    pub departure_ms: u64,
    /// True if this process replaces a running one. That one serves better until this one has a lease.
    pub is_reload: bool,
}

/// PEM files for mutual TLS between servers.
#[derive(Clone, Debug)]
pub struct PeerTlsFiles {
    /// The authority of all servers' certificates.
    pub ca: PathBuf,
    /// This server's certificate.
    pub certificate: PathBuf,
    /// Its key.
    pub key: PathBuf,
}

/// The reason why the counters cannot start.
#[derive(Debug, Error)]
pub enum StartError {
    /// An entry of [`Settings::peers`] is malformed.
    #[error("`{0}`: expected HOST:PORT, such as weir-peers:7947")]
    Peer(String),
    /// A file of [`Settings::tls`] cannot be used.
    #[error(transparent)]
    Tls(#[from] weir_tls::TlsError),
    /// The secret file cannot be used.
    #[error(
        "the secret for the other servers cannot be used: {}{}", .0, advice_on_secret(.0)
    )]
    Secret(weir_tls::TlsError),
    /// Other hosts could reach the port, and the server has nothing by which it knows its peers.
    #[error(
        "servers that share counters beyond loopback need a secret, since anyone who reaches their port could change \
         counters; make one with `weir secret new`, and copy it to {} on each, or name it in WEIR_SECRET_FILE. \
         WEIR_PEERS_SECRET or certificates also work. During an upgrade, set WEIR_INSECURE=true",
        FleetSecret::DEFAULT_PATH
    )]
    Unprotected,
    /// The certificate is not that of a gate.
    #[error(
        "{0} is not a gate's certificate: it needs the URI name `weir:gate:UUID`; `weir cert gate` makes one"
    )]
    NotAGate(PathBuf),
    /// The port for other servers cannot be opened.
    #[error("cannot listen for peers on {address}: {source}")]
    Listen {
        /// The address.
        address: SocketAddr,
        /// The system's error.
        source: io::Error,
    },
}

const fn advice_on_secret(error: &weir_tls::TlsError) -> &'static str {
    match error {
        weir_tls::TlsError::Unreadable { .. } => {
            "; set WEIR_SECRET_FILE to a copy that this user can read, or make the first one with `weir secret new`"
        }
        _ => "",
    }
}
