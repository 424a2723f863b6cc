//! One version of the policy, prepared for requests.

use std::{collections::HashMap, sync::Arc};

use http::HeaderName;
use weir_model::requests::{Auth, Requests};
use weir_routing::Table;

use super::{
    exchange::templates::RouteHeaders,
    report::figures::RouteFigures,
    secrets::Secrets,
    trusted_headers::{TrustedHeaders, UnlistedHeaders},
    upstream::service::Service,
};
use crate::{
    admission::Rules,
    experiments::{Flags, Overlay},
    fields::with_dashes,
    throttle::{Slots, Throttle, Throttles},
};

/// A version of the requests document, without the arms of experiments.
pub(crate) struct Document {
    pub(crate) version: u64,
    pub(crate) requests: Requests,
    /// The text that arms edit.
    pub(crate) text: String,
}

/// The parts of a policy that come from the host file.
#[derive(Clone, Copy)]
pub(super) struct HostParts<'a> {
    pub(super) secrets: &'a Arc<Secrets>,
    pub(super) trusted_headers: &'a TrustedHeaders,
}

/// A policy. Its lists have the order of those in `requests`.
pub(crate) struct Policy {
    pub(super) document: Arc<Document>,
    /// The document with the limits and services of arms.
    pub(super) requests: Requests,
    pub(super) table: Table,
    pub(super) rules: Rules,
    pub(crate) flags: Flags,
    /// The headers that no client may send on any route, because some route sets them. Each name is in its
    /// usual spelling, with the spelling of a route. `trusted_headers` are not among them.
    pub(super) reserved: foldhash::HashMap<HeaderName, String>,
    pub(super) trusted_headers: TrustedHeaders,
    pub(super) unlisted_headers: UnlistedHeaders,
    /// The headers from which the gate takes credentials.
    pub(super) credential_headers: Vec<String>,
    /// True if the method of a request can decide about its route.
    pub(super) routes_by_method: bool,
    /// True if any route has `cors`.
    pub(super) has_cors: bool,
    pub(super) headers: Vec<RouteHeaders>,
    pub(super) services: Vec<Arc<Service>>,
    pub(super) throttles: Vec<Option<Arc<Throttle>>>,
    pub(super) slots: Vec<Option<Arc<Slots>>>,
    pub(super) figures: Vec<Arc<RouteFigures>>,
}

impl Policy {
    pub(super) fn new(
        document: Arc<Document>,
        Overlay {
            requests, flags, ..
        }: Overlay,
        rules: Rules,
        services: Vec<Arc<Service>>,
        throttles: &Throttles,
        HostParts {
            secrets,
            trusted_headers,
        }: HostParts<'_>,
        previous: Option<&Self>,
    ) -> Self {
        let routes = requests.routes.iter();
        let before = previous.into_iter().flat_map(|policy| {
            let names = policy.requests.routes.iter().map(|route| &route.name);
            names.zip(policy.figures.iter().cloned())
        });
        let mut before: HashMap<_, _> = before.collect();
        let reserved = routes
            .clone()
            .flat_map(|route| route.reserved_headers(requests.version))
            .filter(|name| !trusted_headers.covers(name));
        Self {
            document,
            table: Table::new(&requests),
            rules,
            headers: routes
                .clone()
                .map(|route| RouteHeaders::new(route, secrets, &flags))
                .collect(),
            reserved: reserved
                .filter_map(|name| {
                    Some((
                        with_dashes(name).or_else(|| name.parse().ok())?,
                        name.to_owned(),
                    ))
                })
                .collect(),
            trusted_headers: trusted_headers.clone(),
            unlisted_headers: UnlistedHeaders::new(&requests, trusted_headers),
            credential_headers: requests
                .auths
                .iter()
                .filter_map(Auth::header)
                .map(str::to_owned)
                .collect(),
            routes_by_method: routes.clone().any(|route| !route.methods.is_empty()),
            has_cors: routes.clone().any(|route| route.cors.is_some()),
            throttles: services
                .iter()
                .map(|s| throttles.service(&s.name))
                .collect(),
            slots: services.iter().map(|s| throttles.slots(&s.name)).collect(),
            services,
            figures: routes
                .map(|r| before.remove(&r.name).unwrap_or_default())
                .collect(),
            requests,
            flags,
        }
    }
}
