//! Routes that match the same requests. Routes with errors of their own are `None` and left out.

mod hidden;

use std::collections::BTreeMap;

use weir_model::requests::Route;

pub(super) use self::hidden::check_methods;
use super::{language::MAX_ROUTES_PER_PATH, route::RouteText};
use crate::Diagnostic;

/// Maximum number of arrangements of literal and variable segments with which the paths begin. A look-up
/// takes at most one step for each. Paths with up to 9 segments, or without variables, never have more.
const MAX_ARRANGEMENTS: usize = 1_024;

pub(super) fn check(routes: &[Option<RouteText<'_>>]) {
    check_matches(routes);
    check_spellings(routes);
    check_arrangements(routes);
    hidden::check(&Vec::from_iter(routes.iter().flatten()));
}

fn check_arrangements(routes: &[Option<RouteText<'_>>]) {
    // An arrangement is the number of a shorter one, and the kind of its last segment.
    let mut numbers = BTreeMap::new();
    for RouteText { route, path, .. } in routes.iter().flatten() {
        let mut shorter = 0;
        for segment in route.segments() {
            let next = numbers.len() + 1;
            shorter = *numbers.entry((shorter, segment.is_some())).or_insert(next);
        }
        if numbers.len() > MAX_ARRANGEMENTS {
            let message = format!(
                "the paths begin with more than {MAX_ARRANGEMENTS} arrangements of literal and variable segments"
            );
            path.error(
                Diagnostic::new(message)
                    .suggest("shorten the longest paths, since a route also matches all below it"),
            );
            return;
        }
    }
}

/// Returns the path without the names of its variables.
fn pattern(route: &Route) -> String {
    route
        .segments()
        .flat_map(|segment| ["/", segment.unwrap_or("{}")])
        .collect()
}

/// Reports routes with the same host, path and method. A route that names a host or a method takes
/// precedence over one that names none, so these do not conflict.
fn check_matches(routes: &[Option<RouteText<'_>>]) {
    let mut earlier: BTreeMap<_, BTreeMap<_, Vec<&Route>>> = BTreeMap::new();
    for RouteText { route, path, .. } in routes.iter().flatten() {
        let shares_method = |other: &&&Route| {
            let mut methods = other.methods.iter();
            other.methods == route.methods || methods.any(|method| route.methods.contains(method))
        };
        let by_host = earlier.entry((pattern(route), route.is_exact)).or_default();
        for host in hosts(route) {
            let others = by_host.entry(host).or_default();
            if let Some(other) = others.iter().find(shares_method) {
                let (first, second) = (&other.name, &route.name);
                path.error(Diagnostic::new(format!(
                    "routes \"{first}\" and \"{second}\" match the same requests"
                )).suggest(if other.path == route.path {
                    "remove one, or give them different `methods` or `host`"
                } else {
                    "a variable matches every value, whatever its name, so remove one or give them different `methods`"
                }));
                break;
            }
            if others.len() == MAX_ROUTES_PER_PATH {
                path.error(Diagnostic::new(format!(
                    "more than {MAX_ROUTES_PER_PATH} routes have this host and path"
                )));
                break;
            }
            others.push(route);
        }
    }
}

/// Reports paths that differ only in letter case, unless they are guarded alike and match exactly.
fn check_spellings(routes: &[Option<RouteText<'_>>]) {
    let mut earlier: BTreeMap<_, BTreeMap<_, Vec<&Route>>> = BTreeMap::new();
    for RouteText { route, path, .. } in routes.iter().flatten() {
        let conflicts = |other: &&Route| {
            other.segments().ne(route.segments())
                && (route.ignores_case
                    || other.ignores_case
                    || !route.has_same_guard(other)
                    || route.is_closed() != other.is_closed())
        };
        let mut conflict = None;
        let by_host = earlier
            .entry((pattern(route).to_ascii_lowercase(), route.is_exact))
            .or_default();
        for host in hosts(route) {
            let others = by_host.entry(host).or_default();
            conflict = conflict.or(others
                .iter()
                .copied()
                .take(MAX_ROUTES_PER_PATH)
                .find(conflicts));
            others.push(route);
        }
        let Some(other) = conflict else { continue };
        let diagnostic = Diagnostic::new(format!(
            "the paths of routes \"{}\" and \"{}\" differ only in letter case",
            other.name, route.name
        ));
        if route.ignores_case || other.ignores_case {
            path.error(diagnostic.suggest("spell them alike, or remove `case = \"any\"`"));
        } else {
            path.warning(diagnostic.suggest(
                "give both the same `auth`, `scopes` and `from`, unless the service tells them apart",
            ));
        }
    }
}

/// Returns the hosts of a route, or one `None` for every host.
fn hosts(route: &Route) -> impl Iterator<Item = Option<&String>> {
    route
        .hosts
        .iter()
        .map(Some)
        .chain(route.hosts.is_empty().then_some(None))
}
