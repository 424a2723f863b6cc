//! One endpoint of a service in a running gate.

use std::{
    net::SocketAddr,
    sync::{
        Arc,
        atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed},
    },
    time::Duration,
};

use arc_swap::ArcSwapOption;
use tracing::warn;
use weir_gate_core::balancing::{EndpointHealth, Health};
use weir_model::requests::{Location, Scheme};

use super::{
    dial::{self, ConnectError, Dialer},
    service::AttemptResult,
};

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
    /// The cause, if the last attempt to connect has failed.
    connect_failure: ArcSwapOption<String>,
    /// The [`AttemptResult`] of its last failed request.
    last_failure: AtomicUsize,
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
            connect_failure: ArcSwapOption::empty(),
            last_failure: AtomicUsize::new(0),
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

    /// Returns the cause in a few words, if the endpoint fails. One failed connection is enough, whereas a single
    /// error or timeout may be due to its request.
    pub(crate) fn failure(&self, now: Duration) -> Option<String> {
        let health = &self.health;
        match self.connect_failure.load().as_deref() {
            Some(cause) if health.has_failed() || health.standing(now) == EndpointHealth::Down => {
                Some(cause.clone())
            }
            _ => health
                .keeps_failing()
                .then(|| AttemptResult::CAUSES[self.last_failure.load(Relaxed)].to_owned()),
        }
    }

    pub(super) fn note_failure(&self, result: AttemptResult) {
        self.last_failure.store(result as usize, Relaxed);
    }

    /// Keeps the result of an attempt to connect, and logs the first of consecutive failures.
    pub(super) fn note_connection(&self, failure: Option<&ConnectError>) {
        if failure.is_none() && self.connect_failure.load().is_none() {
            return;
        }
        let cause = failure.map(|error| Arc::new(dial::cause(error)));
        let was_unreachable = self.connect_failure.swap(cause).is_some();
        if let Some(error) = failure.filter(|_| !was_unreachable) {
            warn!(endpoint = self.url, %error, "cannot connect to an endpoint");
        }
    }
}
