//! The differences between two documents, entry by entry.
//!
//! Each entry is taken apart by a pattern without `..`, so that a new field does not compile until it is
//! named here. Otherwise `weir diff` and the checks of experiments would overlook its changes.

mod auth;
mod service;

use alloc::{
    collections::BTreeMap,
    format,
    string::{String, ToString},
    vec::Vec,
};
use core::time::Duration;

use self::{auth::auth, service::service};
use super::{
    document::Requests,
    limit::{Allowance, AnswerCost, RequestLimit},
    route::{Cors, HeaderPart, RequestHeaders, Route},
};
use crate::change::{Change, differences, list};

/// A change to one entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EntryChange {
    /// The name of its table: `auth`, `service`, `route` or `limit`; or `file` for the keys outside all tables.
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
    let mut changes = Vec::from_iter(version_change(before, after));
    changes.extend(compare("auth", auths));
    changes.extend(compare("service", services));
    changes.extend(compare("route", routes));
    changes.extend(compare("limit", limits));
    changes
}

/// Returns the change of `version`. The first document of a fleet has none.
fn version_change(before: &Requests, after: &Requests) -> Option<EntryChange> {
    let is_empty = |requests: &Requests| *requests == Requests::default();
    if before.version == after.version || is_empty(before) || is_empty(after) {
        return None;
    }
    let [before, after] = [before, after].map(|all| [("version", (all.version as u8).to_string())]);
    Some(EntryChange {
        table: "file",
        name: "defaults".to_string(),
        change: Change::Changed(differences(before, after)),
    })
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

fn route(route: &Route, requests: &Requests) -> Settings<19> {
    let Route {
        name: _,
        hosts,
        path,
        ignores_case,
        methods,
        service,
        auth,
        admits_anonymous,
        scopes,
        // These are compared as the `routes` of each limit.
        limits: _,
        cost,
        timeout,
        states_timeout,
        max_body_bytes,
        max_grpc_body_bytes,
        priority,
        strip_prefix,
        request_headers: RequestHeaders { set, remove },
        cors,
    } = route;
    let auth = auth.iter().map(|at| requests.auths[*at].name.as_str());
    let auth = Vec::from_iter(auth.chain(admits_anonymous.then_some(Route::ANONYMOUS)));
    let max_body = max_body_bytes.map(|bytes| match max_grpc_body_bytes {
        Some(_) => format!("{bytes} bytes"),
        None => format!("{bytes} bytes, unlimited for gRPC"),
    });
    let timeout = if !states_timeout && requests.version.defaults().keeps_quiet_streams {
        format!("{timeout:?} by default")
    } else {
        time(Some(*timeout))
    };
    let set: Vec<String> = set.iter().map(header).collect();
    let [origins, headers, expose_headers, credentials, max_age] =
        cors.as_ref().map(cors_values).unwrap_or_default();
    [
        ("host", list(hosts)),
        ("path", path.clone()),
        ("case", text(ignores_case.then_some("any"))),
        ("methods", list(methods)),
        ("service", requests.services[*service].name.clone()),
        ("auth", list(&auth)),
        ("scopes", list(scopes)),
        ("cost", cost.to_string()),
        ("timeout", timeout),
        (
            "max_body",
            max_body.unwrap_or_else(|| "unlimited".to_string()),
        ),
        ("priority", priority.name().to_string()),
        ("strip_prefix", text(strip_prefix.as_ref())),
        ("request_headers.set", list(&set)),
        ("request_headers.remove", list(remove)),
        ("cors.origins", origins),
        ("cors.headers", headers),
        ("cors.expose_headers", expose_headers),
        ("cors.credentials", credentials),
        ("cors.max_age", max_age),
    ]
}

fn cors_values(cors: &Cors) -> [String; 5] {
    let Cors {
        origins,
        headers,
        expose_headers,
        allows_credentials,
        max_age,
    } = cors;
    let or_all = |names: Option<&Vec<String>>| names.map_or("*".to_string(), |names| list(names));
    [
        or_all(Some(origins).filter(|all| !all.is_empty())),
        or_all(headers.as_ref()),
        list(expose_headers),
        allows_credentials.to_string(),
        time(Some(*max_age)),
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
    let RequestLimit {
        name: _,
        // `routes` is empty for a limit on all routes.
        is_for_all_routes: _,
        per,
        allowance,
        plans,
        cost,
        is_strict,
        wait,
        drop_for,
    } = limit;
    let numbers = |key| text((allowance.key() == key).then(|| limit.describe(*allowance)));
    let amount = |amount: u32| format!("{amount} {}", limit.unit());
    let burst = matches!(allowance, Allowance::Rate { .. }).then(|| allowance.capacity());
    let plan = |(plan, allowance): (&String, &Option<Allowance>)| match allowance {
        Some(allowance) => format!("{plan} = {}", limit.describe(*allowance)),
        None => format!("{plan} = unlimited"),
    };
    let per: Vec<&str> = per.iter().map(|per| per.name()).collect();
    let (cost, reserve) = match cost {
        Some(AnswerCost {
            response_json,
            reserve,
        }) => (response_json.join("."), *reserve),
        None => (String::new(), None),
    };
    let promise = if *is_strict { "strict" } else { "elastic" };
    [
        ("routes", list(routes)),
        ("per", list(&per)),
        ("rate", numbers("rate")),
        ("burst", text(burst.map(amount))),
        ("quota", numbers("quota")),
        ("concurrent", numbers("concurrent")),
        ("plans", list(&plans.iter().map(plan).collect::<Vec<_>>())),
        ("cost", cost),
        (
            "reserve",
            text(reserve.map(|reserve| amount(reserve.get()))),
        ),
        ("promise", promise.to_string()),
        ("wait", time(*wait)),
        ("drop_for", time(*drop_for)),
    ]
}
