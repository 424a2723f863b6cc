//! One endpoint of a service in a running gate.

use std::{
    fmt::Display,
    net::SocketAddr,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use arc_swap::ArcSwapOption;
use tracing::warn;
use weir_gate_core::balancing::Health;
use weir_model::requests::{Location, Scheme};

use super::dial::Dialer;

static NEXT_TARGET: AtomicU64 = AtomicU64::new(0);

/// The identity of an endpoint within its service.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Destination {
    /// The scheme of requests; `http` for a Unix socket.
    pub(crate) scheme: Scheme,
    /// The server as the policy or the registry names it.
    pub(super) location: Location,
    /// One address of its name, if each of them is an endpoint.
    pub(super) address: Option<SocketAddr>,
}

impl Destination {
    pub(super) const fn new(location: Location, address: Option<SocketAddr>) -> Self {
        let scheme = match &location {
            Location::Network(endpoint) => endpoint.scheme,
            Location::Socket(_) => Scheme::Http,
        };
        Self {
            scheme,
            location,
            address,
        }
    }

    /// Returns the name from which its address comes.
    pub(crate) fn resolved_name(&self) -> Option<&str> {
        self.address.and(self.location.host_name())
    }

    fn url(&self) -> String {
        match self.address {
            Some(address) => format!("{}://{address}", self.scheme.name()),
            None => self.location.to_string(),
        }
    }
}

/// An endpoint of one service.
pub(crate) struct Target {
    /// The key of its connections in the pools.
    pub(crate) id: u64,
    pub(crate) endpoint: Destination,
    pub(crate) url: String,
    /// True if each connection resolves a name, whose addresses may change.
    pub(super) is_named: bool,
    pub(crate) health: Health,
    pub(super) dialer: Arc<Dialer>,
    /// The address to try if its own accepts no connection.
    pub(super) fallback: ArcSwapOption<SocketAddr>,
    idle_ms: AtomicU64,
    is_unreachable: AtomicBool,
}

impl Target {
    pub(super) fn new(endpoint: Destination, dialer: Arc<Dialer>, now: Duration) -> Self {
        Self {
            id: NEXT_TARGET.fetch_add(1, Relaxed),
            url: endpoint.url(),
            is_named: endpoint.address.is_none() && endpoint.location.host_name().is_some(),
            endpoint,
            health: Health::new(now),
            dialer,
            fallback: ArcSwapOption::empty(),
            idle_ms: AtomicU64::new(0),
            is_unreachable: AtomicBool::new(false),
        }
    }

    /// Returns true if a request that opens no tunnel is sent with HTTP/2.
    pub(crate) const fn uses_http2(&self, is_grpc: bool) -> bool {
        match self.endpoint.scheme {
            Scheme::H2c => true,
            Scheme::Https => is_grpc,
            Scheme::Http => is_grpc && matches!(self.endpoint.location, Location::Socket(_)),
        }
    }

    /// Returns the time for which an unused connection is kept.
    pub(super) fn idle(&self) -> Duration {
        Duration::from_millis(self.idle_ms.load(Relaxed))
    }

    pub(super) fn set_idle(&self, idle: Duration) {
        self.idle_ms.store(idle.as_millis() as u64, Relaxed);
    }

    /// Logs the first of consecutive failures to connect.
    pub(super) fn note_connection(&self, failure: Option<impl Display>) {
        let was_unreachable = self.is_unreachable.swap(failure.is_some(), Relaxed);
        if let Some(error) = failure.filter(|_| !was_unreachable) {
            warn!(endpoint = self.url, %error, "cannot connect to an endpoint");
        }
    }
}
