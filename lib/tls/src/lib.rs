//! Mutual TLS between Weir's daemons, and between operators and daemons.
//!
//! All certificates come from the fleet's authority. Their URI names determine identity and role:
//! `weir:node:UUID`, `weir:gate:UUID`, `weir:role:read` and `weir:role:operate`. Gates accept only
//! gates, and nodes accept none. Host names and the subject are for display only. Connections use
//! TLS 1.3 without resumption, so every connection requires a certificate.
//!
//! The authority follows from a [`FleetSecret`], or comes from files. Those are reloaded when they change, and new
//! connections use the new content.
#![forbid(unsafe_code)]

mod accept;
mod connect;
mod credentials;
mod derived;
mod dial;
mod ends;
mod error;
mod fleet_secret;
mod identity;
pub mod issue;
mod named;
mod named_clients;
mod pem;
mod private;
mod refusal;
mod refusal_log;
mod rotation;
mod secret;
mod site_files;
mod sites;
mod subject;
mod verify;

pub use accept::{
    Bounds, Connection, HANDSHAKE_TIMEOUT, MAX_CONNECTIONS, MAX_CONNECTIONS_PER_CERTIFICATE,
    MAX_HANDSHAKES_PER_ADDRESS, Peer, accept,
};
pub use connect::{connect, connect_over, probe, requires_tls, secure};
pub use credentials::{Credentials, TlsFiles};
pub use derived::DerivedCertificate;
pub use dial::{dial, dial_addresses, first_of};
pub use ends::{certificate_ends, earliest_certificate_end, write_certificate_ends};
pub use error::{SecretError, TlsError};
pub use fleet_secret::FleetSecret;
pub use identity::{Expected, Identity, IdentityError, Role};
pub use named::{NamedServerFiles, NamedServers, is_certifiable};
pub use named_clients::{NamedClientFiles, NamedClients};
pub use private::PrivateLink;
pub use refusal::{DialError, explain};
pub use rotation::{FILE_CHECK_INTERVAL, WatchedFiles};
pub use secret::SecretFile;
pub use sites::Sites;

/// Security of connections between hosts.
#[derive(Clone, Debug, Default)]
pub enum Security {
    /// Plain text. Senders are not verified.
    #[default]
    Plain,
    /// TLS with certificates on both sides.
    Tls(Credentials),
    /// TLS with peers that speak it, and plain text with the others. A wrong certificate is still refused.
    Optional(Credentials),
}

impl Security {
    /// Returns true if peers must prove their identity.
    #[must_use]
    pub const fn is_authenticated(&self) -> bool {
        matches!(self, Self::Tls(_))
    }

    /// Returns the certificate of this process, if it has one.
    #[must_use]
    pub const fn credentials(&self) -> Option<&Credentials> {
        match self {
            Self::Plain => None,
            Self::Tls(credentials) | Self::Optional(credentials) => Some(credentials),
        }
    }
}
