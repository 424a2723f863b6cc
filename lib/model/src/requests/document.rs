//! The content of a requests file.

use alloc::{
    collections::BTreeSet,
    string::{String, ToString},
    vec::Vec,
};

use super::{
    action::Action,
    auth::{Auth, Credential, Jwt},
    flag::Flag,
    limit::{Per, RequestLimit},
    route::{Handler, HeaderPart, Route},
    service::Service,
    version::Version,
};

/// A checked requests file. Each list has the order of the file, and unique names.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Requests {
    /// The version of the language, which selects defaults.
    pub version: Version,
    /// The `[[route]]` entries. No two have the same host, path and method.
    pub routes: Vec<Route>,
    /// The `[[action]]` entries.
    pub actions: Vec<Action>,
    /// The `[[flag]]` entries.
    pub flags: Vec<Flag>,
    /// The `[[service]]` entries.
    pub services: Vec<Service>,
    /// The `[[auth]]` entries.
    pub auths: Vec<Auth>,
    /// The `[[limit]]` entries.
    pub limits: Vec<RequestLimit>,
}

impl Requests {
    /// Returns the position of a flag.
    #[must_use]
    pub fn flag_position(&self, name: &str) -> Option<usize> {
        self.flags.iter().position(|flag| flag.name == name)
    }

    /// Returns the name of a route's service, or a short description of its fixed response.
    #[must_use]
    pub fn handler_label(&self, route: &Route) -> String {
        match &route.handler {
            Handler::Service(position) => self.services[*position].name.clone(),
            Handler::Respond(response) => response.to_string(),
        }
    }

    /// Returns true if a client avoids a guard or a limit of `meant` when its request takes `taken`.
    #[must_use]
    pub fn is_avoided(&self, meant: &Route, taken: &Route) -> bool {
        let counts_alike = |position: &usize| {
            let limit = &self.limits[*position];
            limit.is_shadow
                || taken.limits.contains(position)
                    && limit
                        .counted_positions(meant)
                        .eq(limit.counted_positions(taken))
                    && limit.hits(taken) >= limit.hits(meant)
                    && !limit.per.contains(&Per::Route)
                    && (!limit.per.contains(&Per::Customer)
                        || meant.auth.iter().all(|one| taken.auth.contains(one)))
        };
        let is_removed = |name: &str| {
            let reserved = meant.reserved_headers(self.version);
            taken
                .request_headers
                .names()
                .chain(reserved)
                .any(|removed| removed == name)
        };
        let max_body = |route: &Route| route.max_body_bytes.unwrap_or(u64::MAX);
        meant.is_stricter_than(taken)
            || !meant.limits.iter().all(counts_alike)
            || !meant.request_headers.names().all(is_removed)
            || max_body(taken) > max_body(meant)
    }

    /// Returns the plans that limits and their minimums name.
    #[must_use]
    pub fn plans(&self) -> BTreeSet<&str> {
        let minimums = self.limits.iter().flat_map(|limit| &limit.minimum);
        let of_minimums = minimums.flat_map(|minimum| minimum.plans.keys());
        let of_limits = self.limits.iter().flat_map(|limit| limit.plans.keys());
        of_limits.chain(of_minimums).map(String::as_str).collect()
    }

    /// Returns the names of the claims that services get in headers.
    #[must_use]
    pub fn claims(&self) -> BTreeSet<&str> {
        let parts = self.routes.iter().flat_map(Route::sent_parts);
        parts.filter_map(HeaderPart::claim).collect()
    }

    /// Returns the paths of the files with authorities that a gate needs, for services and for issuers.
    #[must_use]
    pub fn ca_files(&self) -> BTreeSet<&str> {
        let of_services = self.services.iter().map(|service| &service.tls.ca_file);
        let of_issuers = self.jwts().map(|jwt| &jwt.ca_file);
        of_services
            .chain(of_issuers)
            .flatten()
            .map(String::as_str)
            .collect()
    }

    /// Returns the paths of the files with the keys of issuers that a gate needs.
    #[must_use]
    pub fn key_files(&self) -> BTreeSet<&str> {
        let places = self.jwts().filter_map(|jwt| jwt.jwks.as_deref());
        places.filter(|place| place.starts_with('/')).collect()
    }

    fn jwts(&self) -> impl Iterator<Item = &Jwt> {
        self.auths.iter().filter_map(|auth| match &auth.credential {
            Credential::Jwt(jwt) => Some(&**jwt),
            Credential::ApiKeys => None,
        })
    }

    /// Returns the names of the secrets that a gate needs.
    #[must_use]
    pub fn secrets(&self) -> BTreeSet<&str> {
        self.routes.iter().flat_map(Route::secrets).collect()
    }
}
