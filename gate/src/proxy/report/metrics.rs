//! The metrics of requests and services.

use super::{
    figures::DURATION_BOUNDS,
    snapshot::{RouteSnapshot, ServiceSnapshot, Snapshot},
};
use crate::prometheus::Page;

/// Formats a snapshot. Routes appear with their first request, since there may be thousands.
pub(crate) fn format(snapshot: &Snapshot) -> String {
    let mut text = String::new();
    let page = &mut Page(&mut text);
    let routes = snapshot.routes.iter().chain([&snapshot.unrouted]);
    let routes = Vec::from_iter(routes.filter(|route| route.durations.iter().any(|&n| n > 0)));
    requests(page, &routes);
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
        page.family(name, "counter", help);
        page.sample(name, &[], count);
    }
    text
}

fn requests(page: &mut Page, routes: &[&RouteSnapshot]) {
    let name = "weir_requests_total";
    page.family(name, "counter", "Requests, by their treatment.");
    for route in routes {
        let refused = route.refused.iter().map(|count| ("refused", count));
        let failed = route.failed.iter().map(|count| ("failed", count));
        let admitted = ("admitted", (&"", &route.admitted));
        for (verdict, (reason, count)) in [admitted].into_iter().chain(refused).chain(failed) {
            let labels = [
                ("route", &*route.name),
                ("verdict", verdict),
                ("reason", reason),
            ];
            page.sample(name, &labels, count);
        }
    }
}

fn durations(page: &mut Page, routes: &[&RouteSnapshot]) {
    let name = "weir_request_duration_seconds";
    page.family(
        name,
        "histogram",
        "Time from the head of a request to the head of its answer.",
    );
    let bounds = DURATION_BOUNDS.map(|micros| (micros as f64 / 1e6).to_string());
    let [bucket, sum, count] = ["bucket", "sum", "count"].map(|part| format!("{name}_{part}"));
    for route in routes {
        let (label, mut total) = (("route", &*route.name), 0);
        let bounds = bounds.iter().map(String::as_str).chain(["+Inf"]);
        for (bound, requests) in bounds.zip(&route.durations) {
            total += requests;
            page.sample(&bucket, &[label, ("le", bound)], total);
        }
        page.sample(&sum, &[label], route.total_seconds);
        page.sample(&count, &[label], total);
    }
}

fn services(page: &mut Page, services: &[ServiceSnapshot]) {
    let name = "weir_upstream_requests_total";
    page.family(name, "counter", "Attempts at the endpoints of a service.");
    for service in services {
        for (outcome, count) in &service.attempts {
            page.sample(
                name,
                &[("service", &service.name), ("outcome", outcome)],
                count,
            );
        }
    }
    let mut each = |name, kind, help, value: fn(&ServiceSnapshot) -> u64| {
        page.family(name, kind, help);
        for service in services {
            page.sample(name, &[("service", &service.name)], value(service));
        }
    };
    each(
        "weir_upstream_retries_total",
        "counter",
        "Second attempts.",
        |s| s.retries,
    );
    each(
        "weir_upstream_endpoints",
        "gauge",
        "Known endpoints.",
        |s| s.endpoints.len() as u64,
    );
    each(
        "weir_upstream_healthy",
        "gauge",
        "Endpoints that are neither ejected nor down.",
        |s| s.healthy() as u64,
    );
}
