//! Active checks of the endpoints' health.

use std::{
    collections::{BTreeMap, BTreeSet},
    slice,
    sync::Arc,
    time::{Duration, Instant},
};

use http::header::HOST;
use tokio::time::timeout;
use tracing::{info, warn};
use weir_gate_experiments::Overlay;
use weir_model::requests::{HeaderPart, HealthCheck, Route};

use super::{probe::probe, service::clock, target::Target};

/// The time after which a check has failed.
const CHECK_TIMEOUT: Duration = Duration::from_secs(2);

pub(crate) async fn check(service: &str, target: Arc<Target>, health: &HealthCheck) {
    let found = timeout(CHECK_TIMEOUT, probe(&target, health)).await;
    let found = found.unwrap_or_else(|_| Err("no answer in time".into()));
    let now = clock(Instant::now());
    if target.health.record_check(found.is_ok(), now) {
        let endpoint = &target.url;
        match found.map_err(|error| error.to_string()) {
            Ok(()) => info!(service, endpoint, "an endpoint passes its checks again"),
            Err(reason) => warn!(service, endpoint, reason, "took an endpoint out"),
        }
    }
}

/// Gives each check without `host` the name that the routes of its service send, if that is exactly one.
/// The routes of arms count only for services without other routes, so an experiment changes no other check.
pub(crate) fn use_route_hosts(overlay: &mut Overlay) {
    let mut hosts = hosts_by_service(overlay.routes_of_arms());
    hosts.extend(hosts_by_service(&overlay.requests.routes));
    for (service, mut names) in hosts {
        if let Some(check) = &mut overlay.requests.services[service].health
            && check.host.is_none()
            && names.len() == 1
        {
            check.host = names.pop_first();
        }
    }
}

fn hosts_by_service<'a>(
    routes: impl IntoIterator<Item = &'a Route>,
) -> BTreeMap<usize, BTreeSet<String>> {
    let mut hosts = BTreeMap::<_, BTreeSet<_>>::new();
    for route in routes {
        let Some(service) = route.service() else {
            continue;
        };
        hosts.entry(service).or_default().extend(
            sent_hosts(route)
                .iter()
                .filter(|host| !host.starts_with('*'))
                .cloned(),
        );
    }
    hosts
}

/// Returns the names that the service of a route receives in `Host`, as far as the file states them.
fn sent_hosts(route: &Route) -> &[String] {
    let mut set = route.request_headers.set.iter();
    match set.find_map(|(name, value)| (name == HOST.as_str()).then_some(&value[..])) {
        Some([HeaderPart::Text(host)]) => slice::from_ref(host),
        Some(_) => &[],
        None => &route.hosts,
    }
}
