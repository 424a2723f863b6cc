//! Keeps a link to every address of the list.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::SocketAddr,
    time::Duration,
};

use futures::future::join_all;
use tokio::time::sleep;
use weir_gate_core::GateId;
use weir_tls::Security;

use super::{addresses::Names, failures::Failures, link::Links};

/// The pause before names are resolved again, and addresses without a link are tried again.
const ROUND_INTERVAL: Duration = Duration::from_secs(1);

/// Opens links. It closes none: a stopping server leaves the list before it has handed over.
pub(super) struct Dialer {
    links: Links,
    security: Security,
    results: BTreeMap<SocketAddr, Attempts>,
}

/// The attempts to reach one address.
#[derive(Default)]
struct Attempts {
    /// The server that the last one has reached.
    member: Option<GateId>,
    failures: Failures,
}

impl Dialer {
    pub(super) fn new(links: Links, security: Security) -> Self {
        let results = BTreeMap::new();
        Self {
            links,
            security,
            results,
        }
    }

    /// Returns the other servers that the last attempts have reached.
    pub(super) fn members(&self) -> impl Iterator<Item = GateId> {
        let members = self.results.values().filter_map(|attempts| attempts.member);
        members.filter(|&member| member != self.links.hub().me())
    }

    pub(super) async fn run(mut self, mut names: Names) {
        loop {
            sleep(ROUND_INTERVAL).await;
            self.dial_missing(&names.resolve().await).await;
        }
    }

    /// Tries all addresses without a link at once. Each reason of a failure is logged once.
    pub(super) async fn dial_missing(&mut self, addresses: &[SocketAddr]) {
        let addresses: BTreeSet<_> = addresses.iter().copied().collect();
        self.results
            .retain(|address, _| addresses.contains(address));
        let missing = addresses
            .into_iter()
            .filter(|address| !self.is_linked(address));
        let attempts = join_all(missing.map(|address| self.dial(address))).await;
        for (address, result) in attempts {
            let attempts = self.results.entry(address).or_default();
            attempts.member = result.as_ref().ok().copied();
            attempts.failures.note(address, result.err());
        }
    }

    fn is_linked(&self, address: &SocketAddr) -> bool {
        let (hub, attempts) = (self.links.hub(), self.results.get(address));
        let member = attempts.and_then(|attempts| attempts.member);
        member.is_some_and(|member| member == hub.me() || hub.is_linked(member))
    }

    async fn dial(&self, address: SocketAddr) -> (SocketAddr, Result<GateId, String>) {
        (
            address,
            self.links.dial(address, None, &self.security).await,
        )
    }
}
