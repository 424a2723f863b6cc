//! The metrics of requests and services.

use weir_admission::{Reason, Shortfall};
use weir_model::exposition::{Exposition, Kind};

use super::snapshot::{RouteSnapshot, ServiceSnapshot, Snapshot};
use crate::{body::budget::Budget, figures::DURATION_BOUNDS};

/// Maximum number of routes whose series exist before their first request, which `rate` would otherwise miss.
/// Each has about 60, and there may be thousands of routes. A series of a further route begins with a request.
const MAX_ROUTES_FROM_ZERO: usize = 256;

/// Appends the metrics of a snapshot.
pub(crate) fn write(snapshot: &Snapshot, page: &mut Exposition) {
    let (first, further) =
        (snapshot.routes).split_at(snapshot.routes.len().min(MAX_ROUTES_FROM_ZERO));
    let mut routes = Vec::from_iter(first.iter().chain([&snapshot.unrouted]));
    let from_zero = routes.len();
    routes.extend(
        further
            .iter()
            .filter(|route| route.durations.iter().any(|&n| n > 0)),
    );
    requests(page, &routes, from_zero);
    cut_off(page, &routes, from_zero);
    durations(page, &routes);
    services(page, &snapshot.services);
    for (name, help, count) in [
        (
            "weir_connections_dropped_total",
            "New connections that were closed, because all others were busy at the bound.",
            snapshot.dropped_connections,
        ),
        (
            "weir_access_log_lost_total",
            "Lines of the access log that could not be written.",
            snapshot.lost_log_lines,
        ),
    ] {
        page.family(name, Kind::Counter, help).sample(&[], count);
    }
}

/// Appends the use of `max_buffered`.
pub(crate) fn write_budget(budget: &Budget, page: &mut Exposition) {
    let help = "Bytes of buffers that count against max_buffered.";
    page.family("weir_buffered_bytes", Kind::Gauge, help)
        .sample(&[], budget.held() as u64);
    let help = "Times that a body found no room within max_buffered.";
    page.family("weir_buffer_shortages_total", Kind::Counter, help)
        .sample(&[], budget.shortages());
}

/// Appends the counts of routes. The first `from_zero` routes get a series for every reason.
fn requests(page: &mut Exposition, routes: &[&RouteSnapshot], from_zero: usize) {
    let name = "weir_requests_total";
    let mut family = page.family(name, Kind::Counter, "Requests, by their treatment.");
    for (index, route) in routes.iter().enumerate() {
        let mut sample = |verdict, reason, count: u64| {
            let labels = [
                ("route", &*route.name),
                ("verdict", verdict),
                ("reason", reason),
            ];
            family.sample(&labels, count);
        };
        sample("admitted", "", route.admitted);
        for (verdict, shortfall, counts) in [
            ("refused", Shortfall::Refused, &route.refused),
            ("failed", Shortfall::Failed, &route.failed),
        ] {
            for (reason, count) in counts {
                sample(verdict, reason, *count);
            }
            if index < from_zero {
                let unused = shortfall
                    .reasons()
                    .map(Reason::label)
                    .filter(|reason| !counts.contains_key(*reason));
                unused.for_each(|reason| sample(verdict, reason, 0));
            }
        }
    }
}

fn cut_off(page: &mut Exposition, routes: &[&RouteSnapshot], from_zero: usize) {
    let help = "Responses that ended after their head and before their end.";
    let mut family = page.family("weir_responses_cut_off_total", Kind::Counter, help);
    for (index, route) in routes.iter().enumerate() {
        for reason in Shortfall::CutOff.reasons().map(Reason::label) {
            let count = route.cut_off.get(reason).copied().unwrap_or_default();
            if count > 0 || index < from_zero {
                family.sample(&[("route", &*route.name), ("reason", reason)], count);
            }
        }
    }
}

fn durations(page: &mut Exposition, routes: &[&RouteSnapshot]) {
    let bounds = DURATION_BOUNDS.map(|micros| micros as f64 / 1e6);
    let mut family = page.histogram(
        "weir_request_duration_seconds",
        "Time from the head of a request to the head of its answer.",
        &bounds,
    );
    for route in routes {
        let labels = [("route", &*route.name)];
        family.sample(&labels, &route.durations, route.total_seconds);
    }
}

fn services(page: &mut Exposition, services: &[ServiceSnapshot]) {
    let name = "weir_upstream_requests_total";
    let mut attempts = page.family(
        name,
        Kind::Counter,
        "Attempts at the endpoints of a service.",
    );
    for service in services {
        for (outcome, count) in &service.attempts {
            attempts.sample(&[("service", &service.name), ("outcome", outcome)], count);
        }
    }
    let mut each = |name, kind, help, value: fn(&ServiceSnapshot) -> u64| {
        let mut family = page.family(name, kind, help);
        for service in services {
            family.sample(&[("service", &service.name)], value(service));
        }
    };
    each(
        "weir_upstream_retries_total",
        Kind::Counter,
        "Second attempts.",
        |s| s.retries,
    );
    each(
        "weir_upstream_endpoints",
        Kind::Gauge,
        "Known endpoints.",
        |s| s.endpoints.len() as u64,
    );
    each(
        "weir_upstream_healthy",
        Kind::Gauge,
        "Endpoints that are neither ejected nor down.",
        |s| s.healthy() as u64,
    );
}
