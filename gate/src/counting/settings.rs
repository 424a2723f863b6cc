//! Settings of the counters, and their errors.

use std::{io, net::SocketAddr, path::PathBuf, time::Duration};

use thiserror::Error;

/// Default of [`Settings::max_keys`].
pub const DEFAULT_MAX_KEYS: usize = 1_000_000;
/// Default of [`Settings::timeout`]: half of the time that Envoy waits by default.
pub const DEFAULT_TIMEOUT: Duration = Duration::from_millis(10);

/// Settings of a server's counters.
#[derive(Clone)]
pub struct Settings {
    /// All servers as `HOST:PORT`, this one included. Empty: this server counts alone.
    pub peers: Vec<String>,
    /// The address on which other servers reach this one. Default: found in `peers`.
    pub listen: Option<SocketAddr>,
    /// Files for mutual TLS. Without them the servers talk in plain text.
    pub tls: Option<PeerTlsFiles>,
    /// The seed of all keys; equal on all servers.
    pub secret: Option<String>,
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
            tls: None,
            secret: None,
            max_keys: DEFAULT_MAX_KEYS,
            timeout: DEFAULT_TIMEOUT,
        }
    }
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
    /// The port for other servers cannot be opened.
    #[error("cannot listen for peers on {address}: {source}")]
    Listen {
        /// The address.
        address: SocketAddr,
        /// The system's error.
        source: io::Error,
    },
}
