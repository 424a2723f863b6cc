//! Routes that match the same requests. Routes with errors of their own are `None` and left out.

use std::{collections::BTreeMap, format, string::String, vec::Vec};

use super::{language::MAX_ROUTES_PER_PATH, route::RouteText};
use crate::{file::Diagnostic, requests::Route};

pub(super) fn check(routes: &[Option<RouteText<'_>>]) {
    check_matches(routes);
    check_spellings(routes);
}

/// Reports routes with the same host, path and method. A route that names a host or a method takes
/// precedence over one that names none, so these do not conflict.
fn check_matches(routes: &[Option<RouteText<'_>>]) {
    let mut earlier: BTreeMap<(&str, Option<&String>), Vec<&Route>> = BTreeMap::new();
    for RouteText { route, path, .. } in routes.iter().flatten() {
        let shares_method = |other: &&&Route| {
            let mut methods = other.methods.iter();
            other.methods == route.methods || methods.any(|method| route.methods.contains(method))
        };
        for host in hosts(route) {
            let others = earlier.entry((&route.path, host)).or_default();
            if let Some(other) = others.iter().find(shares_method) {
                let (first, second) = (&other.name, &route.name);
                path.error(Diagnostic::new(format!(
                    "routes \"{first}\" and \"{second}\" match the same requests"
                )));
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
    let mut earlier: BTreeMap<(String, Option<&String>), Vec<&Route>> = BTreeMap::new();
    for RouteText { route, path, .. } in routes.iter().flatten() {
        let conflicts = |other: &&Route| {
            other.path != route.path
                && (route.ignores_case || other.ignores_case || !route.has_same_guard(other))
        };
        let mut conflict = None;
        for host in hosts(route) {
            let others = earlier
                .entry((route.path.to_ascii_lowercase(), host))
                .or_default();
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
                "give both the same `auth` and `scopes`, unless the service tells them apart",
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
