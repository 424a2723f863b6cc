//! The figures of this gate, for `weir status` and the console.

use std::{
    collections::{BTreeMap, VecDeque},
    sync::{Mutex, MutexGuard, PoisonError},
    time::{Duration, Instant},
};

use weir_model::{
    figures::{Action, Count, Endpoint, Figures, Gate, Limit, Route, Service, Throttle},
    requests::{RequestLimit, Requests},
};

use crate::{
    admission::LimitFigures,
    proxy::{EndpointSnapshot, Gateway, RouteSnapshot},
    throttle,
};

/// Time between two samples. Rates are means over one to two of these.
pub(crate) const SAMPLE_INTERVAL: Duration = Duration::from_secs(2);

/// The last two samples of the figures, oldest first.
#[derive(Default)]
pub(crate) struct Samples(Mutex<VecDeque<(Instant, Figures)>>);

impl Samples {
    pub(crate) fn add(&self, figures: Figures) {
        let mut samples = self.lock();
        if samples.len() == 2 {
            samples.pop_front();
        }
        samples.push_back((Instant::now(), figures));
    }

    pub(crate) fn set_rates(&self, figures: &mut Figures) {
        if let Some((time, before)) = self.lock().front() {
            figures.set_rates(before, time.elapsed().max(SAMPLE_INTERVAL).as_secs_f64());
        }
    }

    fn lock(&self) -> MutexGuard<'_, VecDeque<(Instant, Figures)>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Returns the present totals, without rates.
pub(crate) fn totals(gateway: &Gateway, problem: Option<&str>) -> Figures {
    let snapshot = gateway.snapshot();
    let mut figures = Figures::default();
    let has_unrouted = !snapshot.unrouted.refused.is_empty();
    let routes = snapshot.routes.into_iter();
    let routes = routes.chain(has_unrouted.then_some(snapshot.unrouted));
    figures.routes = routes.map(route).collect();
    let sum = |of: fn(&Route) -> Count| figures.routes.values().map(|one| of(one).total).sum();
    figures.gates = vec![Gate {
        problem: problem.map(str::to_owned),
        version: snapshot.policy_version.unwrap_or(0),
        forwarded: Count::of(sum(|route| route.forwarded)),
        refused: Count::of(sum(Route::all_refused)),
        ..Gate::default()
    }];
    for service in snapshot.services {
        let mut throttles = snapshot.throttles.iter();
        let own = Service {
            throttle: throttles
                .find(|one| one.service == service.name)
                .map(throttle),
            endpoints: service.endpoints.into_iter().map(endpoint).collect(),
        };
        figures.services.insert(service.name, own);
    }
    let (document, counted) = (gateway.document(), gateway.admission().figures());
    for declared in document
        .iter()
        .flat_map(|document| &document.requests.limits)
    {
        let counted = counted.iter().find(|one| one.limit == declared.name);
        let entry = counted.map(|counted| (declared.name.clone(), limit(declared, counted)));
        figures.limits.extend(entry);
    }
    if let Some(document) = &document {
        figures.actions = actions(gateway, &document.requests);
    }
    figures
}

fn actions(gateway: &Gateway, requests: &Requests) -> BTreeMap<String, Action> {
    let mut actions: BTreeMap<String, Action> = BTreeMap::new();
    for declared in &requests.actions {
        let limits = declared
            .limits
            .iter()
            .map(|&at| requests.limits[at].name.clone());
        actions.entry(declared.name.clone()).or_default().limits = limits.collect();
    }
    for counted in gateway.admission().action_figures() {
        if let Some(action) = actions.get_mut(&counted.action) {
            action.allowed = Count::of(counted.allowed);
            action.refused = Count::of(counted.refused);
            action.invalid = Count::of(counted.invalid);
        }
    }
    actions
}

fn route(route: RouteSnapshot) -> (String, Route) {
    let reasons = route.refused.into_iter().chain(route.failed);
    let reasons = reasons.map(|(reason, total)| (reason.to_owned(), Count::of(total)));
    let (methods, hosts) = (route.methods.join(","), route.hosts.join(","));
    let figures = Route {
        matches: format!("{methods} {hosts}{}", route.path).trim().to_owned(),
        service: route.service,
        forwarded: Count::of(route.admitted),
        refused: reasons.collect(),
    };
    (route.name, figures)
}

fn endpoint(endpoint: EndpointSnapshot) -> (String, Endpoint) {
    let is_healthy = endpoint.standing == "healthy";
    let figures = Endpoint {
        healthy_at: is_healthy.into(),
        unhealthy_at: (!is_healthy).into(),
        in_flight: endpoint.in_flight.into(),
    };
    (endpoint.url, figures)
}

fn throttle(throttle: &throttle::Snapshot) -> Throttle {
    Throttle {
        limit: throttle.limit.into(),
        in_flight: throttle.in_flight.into(),
        queued: throttle.queued as u64,
        level: throttle.level,
        refusing: throttle.refusing.clone(),
    }
}

fn limit(declared: &RequestLimit, counted: &LimitFigures) -> Limit {
    let promise = if declared.is_strict {
        "strict"
    } else {
        "elastic"
    };
    Limit {
        promise: promise.to_owned(),
        per: declared.per.iter().map(ToString::to_string).collect(),
        allows: declared.describe(declared.allowance),
        admitted: Count::of(counted.admitted + counted.delayed),
        refused: Count::of(counted.refused),
        is_shadow: declared.is_shadow,
        would_refuse: Count::of(counted.would_refuse),
        undecided: Count::of(counted.too_many_keys + counted.unavailable),
        too_many_keys: Count::of(counted.too_many_keys),
    }
}
