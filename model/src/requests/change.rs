//! The differences between two documents, entry by entry.

use alloc::{
    collections::BTreeMap,
    format,
    string::{String, ToString},
    vec::Vec,
};
use core::time::Duration;

use super::{
    auth::{Auth, Credential},
    document::Requests,
    limit::{Allowance, RequestLimit},
    route::{HeaderPart, Route},
    service::{Service, Source},
};
use crate::change::{Change, differences, list};

/// A change to one entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EntryChange {
    /// The name of its table: `auth`, `service`, `route` or `limit`.
    pub table: &'static str,
    /// The name of the entry.
    pub name: String,
    /// The change.
    pub change: Change,
}

/// The settings of an entry by key, always the same keys in the same order. An absent one is empty.
type Settings<const N: usize> = [(&'static str, String); N];

/// Lists the changes from `before` to `after`, table by table: the entries in the order of the new
/// document, then removed ones. A changed default appears in every route that it affects.
#[must_use]
pub fn changes(before: &Requests, after: &Requests) -> Vec<EntryChange> {
    let both = [before, after];
    let auths = both.map(|all| all.auths.iter().map(|one| (&one.name, auth(one))));
    let services = both.map(|all| all.services.iter().map(|one| (&one.name, service(one))));
    let routes = both.map(|all| all.routes.iter().map(|one| (&one.name, route(one, all))));
    let limits = both.map(|all| {
        let limits = all.limits.iter().zip(routes_of_limits(all));
        limits.map(|(one, routes)| (&one.name, limit(one, &routes)))
    });
    let mut changes = compare("auth", auths);
    changes.extend(compare("service", services));
    changes.extend(compare("route", routes));
    changes.extend(compare("limit", limits));
    changes
}

fn compare<'r, const N: usize>(
    table: &'static str,
    [before, after]: [impl Iterator<Item = (&'r String, Settings<N>)>; 2],
) -> Vec<EntryChange> {
    let mut before: BTreeMap<&String, Settings<N>> = before.collect();
    let mut changes = Vec::new();
    for (name, settings) in after {
        match before.remove(name).map(|old| differences(old, settings)) {
            None => changes.push((name, Change::Added)),
            Some(fields) if fields.is_empty() => {}
            Some(fields) => changes.push((name, Change::Changed(fields))),
        }
    }
    changes.extend(before.into_keys().map(|name| (name, Change::Removed)));
    let entry = |(name, change): (&String, Change)| EntryChange {
        table,
        name: name.clone(),
        change,
    };
    changes.into_iter().map(entry).collect()
}

/// Returns the names of each limit's routes, sorted; none for a limit on all routes.
fn routes_of_limits(requests: &Requests) -> Vec<Vec<&str>> {
    let mut names = alloc::vec![Vec::new(); requests.limits.len()];
    for route in &requests.routes {
        for limit in &route.limits {
            if !requests.limits[*limit].is_for_all_routes {
                names[*limit].push(route.name.as_str());
            }
        }
    }
    names.iter_mut().for_each(|names| names.sort_unstable());
    names
}

fn text(value: Option<impl ToString>) -> String {
    value.as_ref().map(ToString::to_string).unwrap_or_default()
}

fn time(duration: Option<Duration>) -> String {
    text(duration.map(|duration| format!("{duration:?}")))
}

fn auth(auth: &Auth) -> Settings<6> {
    let (jwt, header) = match &auth.credential {
        Credential::Jwt(jwt) => (Some(jwt), None),
        Credential::ApiKeys { header } => (None, Some(header)),
    };
    [
        ("jwt.issuer", text(jwt.map(|jwt| &jwt.issuer))),
        ("jwt.audience", text(jwt.map(|jwt| &jwt.audience))),
        ("jwt.jwks", text(jwt.and_then(|jwt| jwt.jwks.as_ref()))),
        ("customer", text(jwt.map(|jwt| &jwt.customer_claim))),
        ("plan", text(jwt.and_then(|jwt| jwt.plan_claim.as_ref()))),
        ("api_keys.header", text(header)),
    ]
}

fn service(service: &Service) -> Settings<7> {
    let (endpoints, registry) = match &service.source {
        Source::Endpoints(endpoints) => (list(endpoints), None),
        Source::Registry(registry) => (String::new(), Some(registry)),
    };
    let throttle = if service.is_throttled {
        "adaptive"
    } else {
        "off"
    };
    [
        ("endpoints", endpoints),
        ("registry.path", text(registry.map(|found| &found.path))),
        (
            "registry.format",
            text(registry.map(|found| found.format.name())),
        ),
        (
            "registry.within",
            text(registry.map(|found| list(&found.within))),
        ),
        (
            "registry.scheme",
            text(registry.map(|found| found.scheme.name())),
        ),
        ("health", text(service.health.as_ref())),
        ("throttle", throttle.to_string()),
    ]
}

fn route(route: &Route, requests: &Requests) -> Settings<18> {
    let auth: Vec<&String> = route
        .auth
        .iter()
        .map(|at| &requests.auths[*at].name)
        .collect();
    let max_body = route.max_body_bytes.map(|bytes| format!("{bytes} bytes"));
    let set: Vec<String> = route.request_headers.set.iter().map(header).collect();
    let cors = route.cors.as_ref();
    let or_all = |names: Option<&Vec<String>>| names.map_or("*".to_string(), |names| list(names));
    let origins = cors.map(|cors| or_all(Some(&cors.origins).filter(|all| !all.is_empty())));
    [
        ("host", list(&route.hosts)),
        ("path", route.path.clone()),
        ("methods", list(&route.methods)),
        ("service", requests.services[route.service].name.clone()),
        ("auth", list(&auth)),
        ("scopes", list(&route.scopes)),
        ("cost", route.cost.to_string()),
        ("timeout", time(Some(route.timeout))),
        (
            "max_body",
            max_body.unwrap_or_else(|| "unlimited".to_string()),
        ),
        ("priority", route.priority.name().to_string()),
        ("strip_prefix", text(route.strip_prefix.as_ref())),
        ("request_headers.set", list(&set)),
        (
            "request_headers.remove",
            list(&route.request_headers.remove),
        ),
        ("cors.origins", text(origins)),
        (
            "cors.headers",
            text(cors.map(|cors| or_all(cors.headers.as_ref()))),
        ),
        (
            "cors.expose_headers",
            text(cors.map(|cors| list(&cors.expose_headers))),
        ),
        (
            "cors.credentials",
            text(cors.map(|cors| cors.allows_credentials)),
        ),
        ("cors.max_age", time(cors.map(|cors| cors.max_age))),
    ]
}

fn header((name, parts): &(String, Vec<HeaderPart>)) -> String {
    let parts = parts.iter().map(|part| match part {
        HeaderPart::Text(text) => text.as_str(),
        HeaderPart::Customer => "{customer}",
        HeaderPart::Auth => "{auth}",
        HeaderPart::Plan => "{plan}",
    });
    format!("{name} = {}", parts.collect::<String>())
}

fn limit(limit: &RequestLimit, routes: &[&str]) -> Settings<12> {
    let numbers =
        |key| text((limit.allowance.key() == key).then(|| limit.describe(limit.allowance)));
    let amount = |amount: u32| format!("{amount} {}", limit.unit());
    let burst =
        matches!(limit.allowance, Allowance::Rate { .. }).then(|| limit.allowance.capacity());
    let plan = |(plan, allowance): (&String, &Option<Allowance>)| match allowance {
        Some(allowance) => format!("{plan} = {}", limit.describe(*allowance)),
        None => format!("{plan} = unlimited"),
    };
    let per: Vec<&str> = limit.per.iter().map(|per| per.name()).collect();
    let cost = limit.cost.as_ref();
    let promise = if limit.is_strict { "strict" } else { "elastic" };
    [
        ("routes", list(routes)),
        ("per", list(&per)),
        ("rate", numbers("rate")),
        ("burst", text(burst.map(amount))),
        ("quota", numbers("quota")),
        ("concurrent", numbers("concurrent")),
        (
            "plans",
            list(&limit.plans.iter().map(plan).collect::<Vec<_>>()),
        ),
        ("cost", text(cost.map(|cost| cost.response_json.join(".")))),
        (
            "reserve",
            text(cost.and_then(|cost| Some(amount(cost.reserve?.get())))),
        ),
        ("promise", promise.to_string()),
        ("wait", time(limit.wait)),
        ("drop_for", time(limit.drop_for)),
    ]
}
