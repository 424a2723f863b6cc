//! Keeps a link to every address of the list, and to every server that the others name.

use std::{collections::BTreeMap, net::SocketAddr, time::Duration};

use futures::future::join_all;
use tokio::time::{Instant, sleep, timeout};
use weir_gate_core::{GateId, PARTITIONS, TICK};

use super::{addresses::Names, failures::Failures, link::Links};
use crate::protection::Protection;

/// The pause before names are resolved again, and addresses without a link are tried again.
const ROUND_INTERVAL: Duration = Duration::from_secs(1);
/// The time for which a server is tried after its last link has ended. It outlasts the caches of name servers.
const MEMORY: Duration = Duration::from_secs(300);
/// Maximum number of remembered servers. At this bound those without a link are forgotten.
const MAX_REMEMBERED: usize = 2 * PARTITIONS;

/// Opens links. It closes none: a stopping server leaves the list before it has handed over.
pub(super) struct Dialer {
    links: Links,
    protection: Protection,
    results: BTreeMap<SocketAddr, Attempts>,
    /// The address of each known server, and the time at which it last had a link to any other.
    remembered: BTreeMap<GateId, (SocketAddr, Instant)>,
}

/// The attempts to reach one address.
#[derive(Default)]
struct Attempts {
    /// The server that the last one has reached.
    member: Option<GateId>,
    /// The reason why it has reached none, if the address is listed.
    failure: Option<String>,
    failures: Failures,
}

impl Dialer {
    pub(super) const fn new(links: Links, protection: Protection) -> Self {
        Self {
            links,
            protection,
            results: BTreeMap::new(),
            remembered: BTreeMap::new(),
        }
    }

    /// Returns the other servers that the last attempts have reached.
    pub(super) fn members(&self) -> impl Iterator<Item = GateId> {
        let members = self.results.values().filter_map(|attempts| attempts.member);
        members.filter(|&member| member != self.links.hub().me())
    }

    /// Returns true if the last attempt has reached a server at this address, which may be this one.
    pub(super) fn has_reached(&self, address: &SocketAddr) -> bool {
        self.results
            .get(address)
            .is_some_and(|attempts| attempts.member.is_some())
    }

    pub(super) async fn run(mut self, mut names: Names, mut listed: Vec<SocketAddr>) {
        let mut resolved_at = Instant::now();
        loop {
            let _ = timeout(ROUND_INTERVAL, self.links.hub().redial.notified()).await;
            // A lost link does not wait for a name server.
            self.dial_missing(&listed).await;
            if resolved_at.elapsed() >= ROUND_INTERVAL {
                let resolved = names.resolve().await;
                if resolved.iter().any(|address| !listed.contains(address)) {
                    self.links.hub().redial.notify_one();
                }
                (listed, resolved_at) = (resolved, Instant::now());
            }
            sleep(TICK).await;
        }
    }

    /// Tries all listed addresses and all known servers without a link at once.
    pub(super) async fn dial_missing(&mut self, listed: &[SocketAddr]) {
        let mut targets = self.known_without_link();
        self.results
            .retain(|address, _| listed.contains(address) || targets.contains_key(address));
        for address in listed {
            targets.remove(address);
            if !self.is_linked(address) {
                targets.insert(*address, None);
            }
        }
        self.dial_all(targets).await;
    }

    /// Tries the servers without a link that the others have named.
    pub(super) async fn dial_named(&mut self) {
        let targets = self.known_without_link();
        self.dial_all(targets).await;
    }

    /// Returns the latest server of each address, unless it has a link.
    fn known_without_link(&mut self) -> BTreeMap<SocketAddr, Option<GateId>> {
        let hub = self.links.hub();
        let present = hub.members();
        let has_room = self.remembered.len() + present.len() <= MAX_REMEMBERED;
        self.remembered.retain(|_, (address, seen_at)| {
            has_room
                && seen_at.elapsed() < MEMORY
                && !present.values().any(|other| other == address)
        });
        for (member, address) in present.into_iter().take(MAX_REMEMBERED) {
            self.remembered.insert(member, (address, Instant::now()));
        }
        let missing = self
            .remembered
            .iter()
            .filter(|&(&member, _)| !hub.is_linked(member));
        missing
            .map(|(&member, &(address, _))| (address, Some(member)))
            .collect()
    }

    /// Dials addresses, each with the server that has to be there. Each reason of a failure is logged once.
    async fn dial_all(&mut self, targets: BTreeMap<SocketAddr, Option<GateId>>) {
        let dials = targets.iter().map(|(&address, &expected)| {
            self.links.dial(address, expected, None, &self.protection)
        });
        let results = join_all(dials).await;
        let present = self.links.hub().members();
        for ((address, expected), result) in targets.into_iter().zip(results) {
            let attempts = self.results.entry(address).or_default();
            attempts.member = result.as_ref().ok().copied();
            attempts.failure = result.clone().err().filter(|_| expected.is_none());
            // A server that has left the list and all others needs no warning.
            if expected.is_none_or(|member| present.contains_key(&member)) {
                attempts.failures.note(address, result.err());
            }
        }
        let unreached = (self.results.iter())
            .filter_map(|(&address, attempts)| Some((address, attempts.failure.clone()?)));
        self.links.hub().unreached.send_replace(unreached.collect());
    }

    fn is_linked(&self, address: &SocketAddr) -> bool {
        let (hub, attempts) = (self.links.hub(), self.results.get(address));
        let member = attempts.and_then(|attempts| attempts.member);
        member.is_some_and(|member| member == hub.me() || hub.is_linked(member))
    }
}
