//! One version of the policy, prepared for requests.

use std::{collections::HashMap, sync::Arc};

use http::HeaderName;
use weir_admission::Rules;
use weir_fields::with_dashes;
use weir_gate_experiments::{Flags, Overlay};
use weir_model::requests::{Auth, Requests};
use weir_routing::Table;

use crate::{
    figures::RouteFigures,
    secrets::Secrets,
    templates::RouteHeaders,
    throttle::{Slots, Throttle, Throttles},
    trusted_headers::{TrustedHeaders, UnlistedHeaders},
    upstream::service::Service,
};

/// A version of the requests document, without the arms of experiments.
pub struct Document {
    /// Its version.
    pub version: u64,
    /// Its content, without the arms of experiments.
    pub requests: Requests,
    /// The text that arms edit.
    pub text: String,
}

/// The parts of a policy that come from the gate file.
#[derive(Clone, Copy)]
pub(crate) struct HostParts<'a> {
    pub(crate) secrets: &'a Arc<Secrets>,
    pub(crate) trusted_headers: &'a TrustedHeaders,
}

/// A policy. Its lists have the order of those in `requests`.
pub struct Policy {
    pub(crate) document: Arc<Document>,
    /// The document with the limits and services of arms.
    pub(crate) requests: Requests,
    pub(crate) table: Table,
    pub(crate) rules: Rules,
    /// The flags, with their values in each arm.
    pub flags: Flags,
    /// The headers that no client may send on any route, because some route sets them. Each name is in its
    /// usual spelling, with the spelling of a route. `trusted_headers` are not among them.
    pub(crate) reserved: foldhash::HashMap<HeaderName, String>,
    pub(crate) trusted_headers: TrustedHeaders,
    pub(crate) unlisted_headers: UnlistedHeaders,
    /// The headers from which the gate takes credentials.
    pub(crate) credential_headers: Vec<String>,
    /// True if the method of a request can decide about its route.
    pub(crate) routes_by_method: bool,
    /// True if any route has `cors`.
    pub(crate) has_cors: bool,
    pub(crate) headers: Vec<RouteHeaders>,
    pub(crate) services: Vec<Arc<Service>>,
    pub(crate) throttles: Vec<Option<Arc<Throttle>>>,
    pub(crate) slots: Vec<Option<Arc<Slots>>>,
    pub(crate) figures: Vec<Arc<RouteFigures>>,
}

impl Policy {
    pub(crate) fn new(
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
