//! The settings of a server, wherever they come from.

use std::{collections::BTreeMap, path::PathBuf, time::Duration};

use tonic::metadata::MetadataMap;
use weir_tls::{NamedClients, NamedServers};

use crate::{
    address::{Address, XdsAddress},
    files::directory::Directory,
    metrics::settings::Sink,
    options::Options,
};

/// All settings of a server.
#[derive(Clone)]
pub struct Settings {
    /// The answers.
    pub options: Options,
    /// The counters, and the other servers.
    pub counting: weir_counting::Settings,
    /// The source of the limits.
    pub source: Source,
    /// Open the ports only after the source has delivered limits.
    pub waits_for_limits: bool,
    /// The port for Envoy.
    pub grpc: Grpc,
    /// The address for `/healthcheck` and `/json`.
    pub http: Address,
    /// The address for `/rlconfig` and `/stats`, unless they are off.
    pub debug: Option<Address>,
    /// The receiver of metrics.
    pub sink: Option<Sink>,
    /// The time from failing health checks to closing the ports, in which Envoy finds other servers.
    pub stop_delay: Duration,
}

/// The port for Envoy.
#[derive(Clone, Debug)]
pub struct Grpc {
    /// Its address.
    pub address: Address,
    /// A Unix socket to use in place of the address.
    pub socket: Option<PathBuf>,
    /// Its certificates; `None` for plain text.
    pub tls: Option<NamedClients>,
    /// The age at which a client is asked to open a new connection.
    pub max_age: Duration,
    /// The time after which such a connection is closed.
    pub grace: Duration,
}

/// The source of the limits.
#[derive(Clone, Debug)]
pub enum Source {
    /// Files.
    Files {
        /// Their directory.
        directory: Directory,
        /// A path that may be a symbolic link to a release. Files then wait for its next target.
        link: Option<PathBuf>,
    },
    /// An xDS server.
    Xds(Box<Xds>),
}

/// The connection to an xDS server.
#[derive(Clone, Debug)]
pub struct Xds {
    /// The server.
    pub address: XdsAddress,
    /// The certificates, and the name that the server's certificate must have.
    pub tls: Option<(NamedServers, String)>,
    /// The name of this node.
    pub node: String,
    /// Its metadata.
    pub metadata: BTreeMap<String, String>,
    /// Headers of the stream.
    pub headers: MetadataMap,
    /// Maximum size of a response. A larger one ends the stream.
    pub max_message_bytes: usize,
    /// Merge resources with the same domain.
    pub merges_domains: bool,
    /// The pause after a connection could not be opened.
    pub connect_retry: Duration,
    /// The pauses after streams that ended.
    pub backoff: RetryPauses,
}

/// Pauses that double with each failure.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct RetryPauses {
    /// The first pause.
    pub initial: Duration,
    /// The longest pause.
    pub max: Duration,
    /// The share, up to one, by which a pause is randomly shorter or longer.
    pub spread: f64,
}
