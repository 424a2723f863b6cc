//! The state of routes and services at one moment. Counts are since the start of the process.

use std::{collections::BTreeMap, sync::atomic::Ordering::Relaxed, time::Instant};

use serde::Serialize;
use weir_admission::Shortfall;
use weir_gate_core::balancing::{Candidate as _, EndpointHealth};
use weir_model::requests::Route;

use crate::{
    figures::{GateFigures, RouteFigures},
    policy::Policy,
    throttle::{self, Throttles},
    upstream::service::{AttemptResult, Service, clock},
};

/// The state of a gate.
#[derive(Debug, Serialize)]
pub struct Snapshot {
    /// The version of the policy in force.
    pub policy_version: Option<u64>,
    /// The routes, in the order of the policy.
    pub routes: Vec<RouteSnapshot>,
    /// The requests that matched no route. Its texts are empty.
    pub unrouted: RouteSnapshot,
    /// The services, in the order of the policy.
    pub services: Vec<ServiceSnapshot>,
    /// The throttles of the services that have one.
    pub throttles: Vec<throttle::Snapshot>,
    /// New connections that were closed, because all others were busy at the bound.
    pub dropped_connections: u64,
    /// Lines of the access log that could not be written.
    pub lost_log_lines: u64,
}

/// A route and its requests.
#[derive(Debug, Default, Serialize)]
pub struct RouteSnapshot {
    /// Its name.
    pub name: String,
    /// Its hosts; none means all.
    pub hosts: Vec<String>,
    /// Its prefix.
    pub path: String,
    /// Its methods; none means all.
    pub methods: Vec<String>,
    /// The name of its service, or a description of its fixed response.
    pub service: String,
    /// The requests that got the answer that they asked for.
    pub admitted: u64,
    /// Those of them with 3xx, 4xx and 5xx.
    #[serde(skip)]
    pub statuses: [u64; 3],
    /// The requests that the gate did not let pass, by reason.
    pub refused: BTreeMap<&'static str, u64>,
    /// The requests that passed but got no answer from the service, by reason.
    pub failed: BTreeMap<&'static str, u64>,
    /// The responses that ended after their head and before their end, by reason.
    pub cut_off: BTreeMap<&'static str, u64>,
    /// The sum of the times to the heads of the answers.
    pub total_seconds: f64,
    /// The histogram of these times.
    #[serde(skip)]
    pub(super) durations: Vec<u64>,
}

/// A service and its endpoints.
#[derive(Debug, Serialize)]
pub struct ServiceSnapshot {
    /// Its name.
    pub name: String,
    /// Its endpoints, sorted.
    pub endpoints: Vec<EndpointSnapshot>,
    /// The attempts at its endpoints, by outcome.
    pub attempts: BTreeMap<&'static str, u64>,
    /// The second attempts among them.
    pub retries: u64,
}

/// An endpoint.
#[derive(Debug, Serialize)]
pub struct EndpointSnapshot {
    /// Its URL.
    pub url: String,
    /// The host name from which the address in its URL comes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// Its weight.
    pub weight: u16,
    /// The balancer's state: `healthy` while it is in use; `ejected` after failed requests; `down` after failed checks.
    pub standing: &'static str,
    /// The cause, if its last attempts have failed. It may be in use nevertheless, for example as the only endpoint.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub failure: Option<String>,
    /// Its requests in flight.
    pub in_flight: u32,
}

impl Snapshot {
    pub(crate) fn new(policy: Option<&Policy>, gate: &GateFigures, throttles: &Throttles) -> Self {
        let routes = policy.into_iter().flat_map(|policy| {
            let routes = policy.requests.routes.iter().zip(&policy.figures);
            routes.map(|(route, figures)| {
                RouteSnapshot::new(route, policy.requests.handler_label(route), figures)
            })
        });
        let services = policy.into_iter().flat_map(|policy| &policy.services);
        Self {
            policy_version: policy.map(|policy| policy.document.version),
            routes: routes.collect(),
            unrouted: RouteSnapshot::counts(&gate.unrouted),
            services: services
                .map(|service| ServiceSnapshot::new(service))
                .collect(),
            throttles: throttles.snapshot(),
            dropped_connections: gate.dropped_connections.load(Relaxed),
            lost_log_lines: gate.lost_lines.load(Relaxed),
        }
    }
}

impl RouteSnapshot {
    fn new(route: &Route, service: String, figures: &RouteFigures) -> Self {
        Self {
            name: route.name.clone(),
            hosts: route.hosts.clone(),
            path: route.path.clone(),
            methods: route.methods.clone(),
            service,
            ..Self::counts(figures)
        }
    }

    fn counts(figures: &RouteFigures) -> Self {
        Self {
            statuses: figures.statuses.each_ref().map(|count| count.load(Relaxed)),
            admitted: figures.admitted.load(Relaxed),
            refused: figures.by_reason(Shortfall::Refused),
            failed: figures.by_reason(Shortfall::Failed),
            cut_off: figures.by_reason(Shortfall::CutOff),
            total_seconds: figures.total_micros.load(Relaxed) as f64 / 1e6,
            durations: figures.durations.iter().map(|n| n.load(Relaxed)).collect(),
            ..Self::default()
        }
    }
}

impl ServiceSnapshot {
    pub(crate) fn new(service: &Service) -> Self {
        let (members, now) = (service.members.load(), clock(Instant::now()));
        let endpoints = members.iter().map(|member| EndpointSnapshot {
            url: member.target.url.clone(),
            name: member.target.endpoint.resolved_name().map(str::to_owned),
            weight: member.weight(),
            standing: match member.target.health.standing(now) {
                EndpointHealth::Healthy => "healthy",
                EndpointHealth::Ejected => "ejected",
                EndpointHealth::Down => "down",
            },
            failure: member.target.failure(now),
            in_flight: member.target.health.in_flight(),
        });
        let attempts = service.attempts.iter().map(|count| count.load(Relaxed));
        Self {
            name: service.name.clone(),
            endpoints: endpoints.collect(),
            attempts: AttemptResult::NAMES.into_iter().zip(attempts).collect(),
            retries: service.retries.load(Relaxed),
        }
    }

    /// Returns the number of its healthy endpoints.
    #[must_use]
    pub fn healthy(&self) -> usize {
        self.endpoints
            .iter()
            .filter(|e| e.standing == "healthy")
            .count()
    }
}
