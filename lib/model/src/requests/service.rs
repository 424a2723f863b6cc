//! Services and their endpoints.

use alloc::{string::String, vec::Vec};
use core::{fmt, net::IpAddr, time::Duration};

use crate::prefix::Prefix;

/// A service to which routes forward.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Service {
    /// The name.
    pub name: String,
    /// The source of its endpoints.
    pub source: Source,
    /// The value that ties a client to one endpoint.
    pub sticky: Option<Sticky>,
    /// The verification of its endpoints with `https://`.
    pub tls: ServiceTls,
    /// The active health check.
    pub health: Option<HealthCheck>,
    /// The time for which an unused connection is kept.
    pub idle: Duration,
    /// True for `throttle = "adaptive"`.
    pub is_throttled: bool,
    /// The fixed number of requests at each endpoint. Never with `is_throttled`.
    pub slots: Option<Slots>,
}

/// The value of `slots`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Slots {
    /// The most requests that one gate sends to an endpoint at once; at least 1.
    pub per_endpoint: u32,
    /// The longest time for which a request waits for a slot.
    pub wait: Duration,
}

impl Service {
    /// The default of `idle`. gunicorn closes its side after 2 s, Node.js and uvicorn after 5 s.
    pub const DEFAULT_IDLE: Duration = Duration::from_millis(1_500);
}

/// The value by which requests stay at one endpoint.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Sticky {
    /// The client's address.
    Address,
    /// The authenticated customer.
    Customer,
    /// The header with this name, in lower case.
    Header(String),
    /// The cookie with this name.
    Cookie(String),
}

/// Formats the value as files have it.
impl fmt::Display for Sticky {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Address => f.write_str("address"),
            Self::Customer => f.write_str("customer"),
            Self::Header(name) => write!(f, "header:{name}"),
            Self::Cookie(name) => write!(f, "cookie:{name}"),
        }
    }
}

/// The table `tls` of a service.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ServiceTls {
    /// The name that certificates must have, in place of the endpoint's host.
    pub name: Option<String>,
    /// The absolute path of the certificates that replace the system's authorities.
    pub ca_file: Option<String>,
}

/// An active health check.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HealthCheck {
    /// The request.
    pub probe: Probe,
    /// Its `Host`, perhaps with a port.
    pub host: Option<String>,
}

/// The request of a health check.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Probe {
    /// A GET for this path, perhaps with a query.
    Path(String),
    /// gRPC's health call for this service. The empty name stands for the whole server.
    Grpc(String),
}

impl Probe {
    /// The path of gRPC's health call.
    pub const GRPC_PATH: &str = "/grpc.health.v1.Health/Check";
}

/// The source of a service's endpoints.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Source {
    /// A fixed list; not empty.
    Endpoints(Vec<ListedEndpoint>),
    /// Registrations in ZooKeeper.
    Registry(Registry),
}

/// An element of `endpoints`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListedEndpoint {
    /// The server.
    pub location: Location,
    /// Its share of the requests in relation to the others; at least 1.
    pub weight: u16,
}

impl ListedEndpoint {
    /// The weight of an endpoint that states none.
    pub const DEFAULT_WEIGHT: u16 = 1;
}

/// Formats the endpoint as a URL, without its weight.
impl fmt::Display for ListedEndpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.location.fmt(f)
    }
}

/// The place at which a server listens.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Location {
    /// A port.
    Network(Endpoint),
    /// The Unix socket with this absolute path, which has no `.`, `..` or empty segment.
    Socket(String),
}

impl Location {
    /// Returns the host, if that is a name and not an address.
    #[must_use]
    pub fn host_name(&self) -> Option<&str> {
        match self {
            Self::Network(Endpoint { host, .. }) if host.parse::<IpAddr>().is_err() => Some(host),
            _ => None,
        }
    }
}

/// Formats the location as a URL.
impl fmt::Display for Location {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Network(endpoint) => endpoint.fmt(f),
            Self::Socket(path) => write!(f, "unix:{path}"),
        }
    }
}

/// A server in the network.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Endpoint {
    /// The protocol.
    pub scheme: Scheme,
    /// A name in lower case, or an address without brackets.
    pub host: String,
    /// The port.
    pub port: u16,
}

/// Formats the endpoint as a URL.
impl fmt::Display for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { scheme, host, port } = self;
        if host.contains(':') {
            write!(f, "{}://[{host}]:{port}", scheme.name())
        } else {
            write!(f, "{}://{host}:{port}", scheme.name())
        }
    }
}

/// The protocol of an endpoint.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Scheme {
    /// HTTP/1.1 in plain text.
    Http,
    /// TLS, with HTTP/2 or HTTP/1.1.
    Https,
    /// HTTP/2 in plain text.
    H2c,
}

impl Scheme {
    /// Returns the name in URLs.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Http => "http",
            Self::Https => "https",
            Self::H2c => "h2c",
        }
    }
}

/// A directory of registrations in ZooKeeper.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Registry {
    /// The path, from the root of the ensemble and without a final slash.
    pub path: String,
    /// The format of the registrations.
    pub format: RegistryFormat,
    /// The prefixes in which endpoints may lie; not empty.
    pub within: Vec<Prefix>,
    /// The protocol of endpoints whose registration names only a port. The default is HTTP.
    pub scheme: Scheme,
    /// The version of Dubbo's providers. It is empty for those without one, and `*` for all.
    pub version: Option<String>,
    /// Their group, in the same form.
    pub group: Option<String>,
}

/// The format of registrations.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum RegistryFormat {
    /// Curator, Spring Cloud, and Dubbo by application.
    Curator,
    /// Dubbo by interface.
    Dubbo,
}

impl RegistryFormat {
    /// Returns the name in files.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Curator => "curator",
            Self::Dubbo => "dubbo",
        }
    }
}
