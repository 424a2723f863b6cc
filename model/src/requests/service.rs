//! Services and their endpoints.

use alloc::{string::String, vec::Vec};
use core::fmt;

use crate::prefix::Prefix;

/// A service to which routes forward.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Service {
    /// The name.
    pub name: String,
    /// The source of its endpoints.
    pub source: Source,
    /// The path of the active health check, perhaps with a query.
    pub health: Option<String>,
    /// True for `throttle = "adaptive"`.
    pub is_throttled: bool,
}

/// The source of a service's endpoints.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Source {
    /// A fixed list; not empty.
    Endpoints(Vec<Endpoint>),
    /// Registrations in ZooKeeper.
    Registry(Registry),
}

/// One server of a service.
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
