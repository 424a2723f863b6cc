//! The addresses of ports and of other servers.

use std::{fmt, path::PathBuf};

/// The host of a port that is open on all addresses.
pub(crate) const ANY_HOST: &str = "0.0.0.0";

/// A host name or IP address, and a port.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Address {
    /// The host, without brackets.
    pub host: String,
    /// The port.
    pub port: u16,
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { host, port } = self;
        if host.contains(':') {
            write!(f, "[{host}]:{port}")
        } else {
            write!(f, "{host}:{port}")
        }
    }
}

/// The address of an xDS server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum XdsAddress {
    /// A host and a port.
    Tcp(Address),
    /// A Unix socket. An abstract name begins with a zero byte.
    Unix(PathBuf),
}

impl fmt::Display for XdsAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Tcp(address) => address.fmt(f),
            Self::Unix(path) => write!(f, "unix:{}", path.to_string_lossy().replace('\0', "@")),
        }
    }
}
