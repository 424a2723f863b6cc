//! One version of the policy, prepared for requests.

use std::{
    collections::{HashMap, HashSet},
    sync::Arc,
};

use http::{HeaderName, header};
use weir_gate_core::routing::Table;
use weir_model::requests::Requests;

use super::{report::figures::RouteFigures, upstream::service::Service};
use crate::{
    admission::Rules,
    throttle::{Throttle, Throttles},
};

/// Headers that stay on other routes when one route sets them: no service takes them for the
/// gate's word, and services need them.
const NEVER_RESERVED: [HeaderName; 2] = [header::HOST, header::AUTHORIZATION];

/// A version of the requests document, without the arms of experiments.
pub(crate) struct Document {
    pub(super) version: u64,
    pub(crate) requests: Requests,
    /// The text that arms edit; empty without a fleet.
    pub(super) text: String,
}

/// A policy. Its lists have the order of those in `requests`.
pub(crate) struct Policy {
    pub(super) document: Arc<Document>,
    /// The document with the limits and services of arms.
    pub(super) requests: Requests,
    pub(super) table: Table,
    pub(super) rules: Rules,
    /// The headers that some route sets. No client may send them, on any route.
    pub(super) reserved: HashSet<HeaderName>,
    pub(super) services: Vec<Arc<Service>>,
    pub(super) throttles: Vec<Option<Arc<Throttle>>>,
    pub(super) figures: Vec<Arc<RouteFigures>>,
}

impl Policy {
    pub(super) fn new(
        document: Arc<Document>,
        requests: Requests,
        rules: Rules,
        services: Vec<Arc<Service>>,
        throttles: &Throttles,
        previous: Option<&Self>,
    ) -> Self {
        let routes = requests.routes.iter();
        let before = previous.into_iter().flat_map(|policy| {
            let names = policy.requests.routes.iter().map(|route| &route.name);
            names.zip(policy.figures.iter().cloned())
        });
        let mut before: HashMap<_, _> = before.collect();
        let set = routes.clone().flat_map(|route| &route.request_headers.set);
        let set = set.filter_map(|(name, _)| name.parse().ok());
        Self {
            document,
            table: Table::new(&requests),
            rules,
            reserved: set.filter(|name| !NEVER_RESERVED.contains(name)).collect(),
            throttles: services
                .iter()
                .map(|s| throttles.service(&s.name))
                .collect(),
            services,
            figures: routes
                .map(|r| before.remove(&r.name).unwrap_or_default())
                .collect(),
            requests,
        }
    }
}
