//! The settings of the proxy on one host, and its bounds.

use std::{io, net::TcpListener, path::PathBuf, thread, time::Duration};

use http::HeaderName;
use thiserror::Error;
use weir_model::prefix::Prefix;
use weir_tls::{Sites, TlsError};

/// Sockets that are bound already. Another process may share them.
#[derive(Debug, Default)]
pub struct Listeners {
    /// The sockets for plain text.
    pub http: Vec<TcpListener>,
    /// The sockets for TLS.
    pub https: Vec<TcpListener>,
}

/// The settings of the proxy.
#[derive(Clone, Debug)]
pub struct Settings {
    /// Answers requests in plain text with their address in HTTPS.
    pub redirect: bool,
    /// The public port of HTTPS, if it is not that of the listener.
    pub redirect_port: Option<u16>,
    /// The directory of the certificates and their keys.
    pub certificates: Option<PathBuf>,
    /// The peers that may name the client.
    pub trusted_proxies: Vec<Prefix>,
    /// The peers that may send subrequests, and name the client in them.
    pub forward_auth: Vec<Prefix>,
    /// The header in which they name it.
    pub client_header: HeaderName,
    /// The headers that pass from them, and from no other peer.
    pub trusted_headers: Vec<HeaderName>,
    /// Requires the PROXY protocol from trusted proxies.
    pub proxy_protocol: bool,
    /// The file of the access log; `-` is the standard output.
    pub access_log: Option<PathBuf>,
    /// The number of threads that serve requests.
    pub workers: usize,
    /// The bounds of connections.
    pub bounds: Bounds,
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            redirect: false,
            redirect_port: None,
            certificates: None,
            trusted_proxies: Vec::new(),
            forward_auth: Vec::new(),
            client_header: HeaderName::from_static("x-forwarded-for"),
            trusted_headers: Vec::new(),
            proxy_protocol: false,
            access_log: None,
            workers: thread::available_parallelism().map_or(1, usize::from),
            bounds: Bounds::default(),
        }
    }
}

impl Settings {
    /// Checks the certificates.
    ///
    /// # Errors
    ///
    /// [`StartError`] names the file that cannot be used.
    pub fn check(&self) -> Result<(), StartError> {
        self.certificates.as_deref().map(Sites::load).transpose()?;
        Ok(())
    }
}

/// The bounds of connections. A connection that reaches one of the times is closed.
#[derive(Clone, Copy, Debug)]
pub struct Bounds {
    /// The time without a request.
    pub idle: Duration,
    /// The time from the first byte to the end of a handshake, or of a request's head.
    pub head: Duration,
    /// The time in which a body does not move.
    pub stall: Duration,
    /// The time in which a WebSocket carries nothing.
    pub tunnel_idle: Duration,
    /// The time without a request after the stop.
    pub drain_idle: Duration,
    /// The time after the stop.
    pub drain: Duration,
    /// The interval of active health checks.
    pub check_interval: Duration,
    /// Maximum number of connections. Above it, the one that has been idle or stalled longest is
    /// closed. Connections to services have the same maximum.
    pub max_connections: usize,
    /// Maximum number of bytes that all connections buffer together, beyond the small buffers that each one has.
    pub max_buffered: usize,
}

impl Default for Bounds {
    fn default() -> Self {
        Self {
            idle: Duration::from_secs(75),
            head: Duration::from_secs(10),
            stall: Duration::from_secs(30),
            tunnel_idle: Duration::from_secs(3_600),
            drain_idle: Duration::from_secs(5),
            drain: Duration::from_secs(30),
            check_interval: Duration::from_secs(5),
            max_connections: 20_000,
            max_buffered: 256_000_000,
        }
    }
}

/// The reason why the proxy cannot start.
#[derive(Debug, Error)]
pub enum StartError {
    /// The certificates cannot be used.
    #[error(transparent)]
    Certificates(#[from] TlsError),
    /// There is a socket for TLS, but no directory.
    #[error("HTTPS needs \"certificates\": a directory with NAME.crt and NAME.key")]
    NoCertificates,
    /// The access log cannot be opened.
    #[error("cannot write the access log {path}: {source}")]
    AccessLog {
        /// The file.
        path: PathBuf,
        /// The system's error.
        source: io::Error,
    },
    /// The system refused a thread or a socket.
    #[error("cannot start the proxy: {0}")]
    System(#[from] io::Error),
}
