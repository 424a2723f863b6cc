//! The endpoints that a service should have: from the policy, a registry, and the addresses of names.

use std::{collections::BTreeMap, mem::take, net::SocketAddr};

use weir_model::requests::{Endpoint, ListedEndpoint, Location};

use super::target::Destination;

/// The endpoints of a service, by their source.
#[derive(Default)]
pub(super) struct Sources {
    /// The list in the policy. It overrides the registry's.
    fixed: Option<Vec<ListedEndpoint>>,
    pub(super) registered: Vec<Endpoint>,
    /// The names whose addresses are endpoints, each with the result of its last successful lookup. A name
    /// without addresses is one endpoint, which each connection tries to resolve.
    names: BTreeMap<String, Vec<SocketAddr>>,
    /// True if a server with addresses in both families of IP must not be two endpoints, since each would have slots.
    pub(super) has_slots: bool,
}

/// The settings of an endpoint that can change while it keeps its health and its connections.
pub(super) struct Terms {
    pub(super) weight: u16,
    /// An address of the same name in the other family of IP. Many servers listen in only one family, and
    /// many hosts reach only one.
    pub(super) fallback: Option<SocketAddr>,
}

impl Sources {
    /// Replaces the list of the policy. Names that stay keep their addresses.
    pub(super) fn set_fixed(&mut self, fixed: Option<Vec<ListedEndpoint>>, resolves_names: bool) {
        let before = take(&mut self.names);
        let listed = fixed.iter().flatten().filter(|_| resolves_names);
        for name in listed.filter_map(|endpoint| endpoint.location.host_name()) {
            let addresses = before.get(name).cloned().unwrap_or_default();
            self.names.insert(name.to_owned(), addresses);
        }
        self.fixed = fixed;
    }

    pub(super) fn names(&self) -> impl Iterator<Item = &String> {
        self.names.keys()
    }

    /// Replaces the addresses of a name. Returns true if they have changed.
    pub(super) fn set_addresses(&mut self, name: &str, addresses: &[SocketAddr]) -> bool {
        let outdated = self.names.get_mut(name).filter(|known| *known != addresses);
        outdated.map(|known| *known = addresses.to_vec()).is_some()
    }

    pub(super) fn endpoints(&self) -> BTreeMap<Destination, Terms> {
        let registered = |endpoint: &Endpoint| {
            self.expand(
                &Location::Network(endpoint.clone()),
                ListedEndpoint::DEFAULT_WEIGHT,
            )
        };
        match &self.fixed {
            Some(fixed) => fixed
                .iter()
                .flat_map(|one| self.expand(&one.location, one.weight))
                .collect(),
            None => self.registered.iter().flat_map(registered).collect(),
        }
    }

    /// Returns an endpoint for each address of a location's name, or else one for the location.
    fn expand(&self, location: &Location, weight: u16) -> Vec<(Destination, Terms)> {
        let endpoint = |address, fallback| {
            (
                Destination::new(location.clone(), address),
                Terms { weight, fallback },
            )
        };
        let (v4, v6): (Vec<_>, Vec<_>) = self
            .addresses(location)
            .into_iter()
            .partition(SocketAddr::is_ipv4);
        if self.has_slots && !v4.is_empty() {
            // Among several servers, the fallback could be another one.
            let fallback = v6.first().copied().filter(|_| v4.len() == 1);
            let with_fallback = |address| endpoint(Some(address), fallback);
            return v4.into_iter().map(with_fallback).collect();
        }
        let mut endpoints = Vec::new();
        for (own, other) in [(&v4, &v6), (&v6, &v4)] {
            let mut fallbacks = other.iter().copied().cycle();
            endpoints.extend(
                own.iter()
                    .map(|&address| endpoint(Some(address), fallbacks.next())),
            );
        }
        if endpoints.is_empty() {
            endpoints.push(endpoint(None, None));
        }
        endpoints
    }

    fn addresses(&self, location: &Location) -> Vec<SocketAddr> {
        let Location::Network(Endpoint { host, port, .. }) = location else {
            return Vec::new();
        };
        let mut addresses = self.names.get(host).cloned().unwrap_or_default();
        for address in &mut addresses {
            address.set_port(*port);
        }
        addresses
    }
}
