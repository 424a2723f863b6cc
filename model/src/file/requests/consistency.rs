//! Checks that involve several entries. Entries with errors of their own are `None` and left out.

use std::{collections::BTreeMap, format, string::String, vec::Vec};

use super::{
    language::{MAX_LIMITS_PER_ROUTE, MAX_ROUTES_PER_PATH},
    limit::{self, LimitText},
    route::RouteText,
};
use crate::{file::Diagnostic, requests::Route};

/// Reports routes with the same host, path and method. A route that names a host or a method takes
/// precedence over one that names none, so these do not conflict.
pub(super) fn check_matches(routes: &[Option<RouteText<'_>>]) {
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
pub(super) fn check_spellings(routes: &[Option<RouteText<'_>>]) {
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

/// Adds each limit to its routes, and checks that it can admit their requests. Returns `None` at the first
/// route with too many limits, which bounds the work.
pub(super) fn attach_limits(
    routes: &mut [Option<RouteText<'_>>],
    limits: &[Option<LimitText<'_>>],
) -> Option<()> {
    for (position, text) in limits.iter().enumerate() {
        let Some(text) = text else { continue };
        let own: Vec<usize> = match &text.routes {
            Some(own) => own.iter().copied().collect(),
            None => (0..routes.len()).collect(),
        };
        let mut wait = text.limit.wait.zip(text.wait.as_ref());
        for index in own {
            let Some(RouteText { route, path, cost }) = &mut routes[index] else {
                continue;
            };
            let name = &route.name;
            if route.limits.len() == MAX_LIMITS_PER_ROUTE {
                path.error(Diagnostic::new(format!(
                    "more than {MAX_LIMITS_PER_ROUTE} limits apply to route \"{name}\""
                )));
                return None;
            }
            route.limits.push(position);
            // One route is enough to show the problem.
            if let Some((_, value)) = wait.take_if(|(wait, _)| *wait >= route.timeout) {
                value.error(
                    Diagnostic::new(format!(
                        "a request on \"{name}\" would time out before it is admitted"
                    ))
                    .suggest(format!("its timeout is {:?}", route.timeout)),
                );
            }
            let hits = text.limit.hits(route);
            if let Some(cost) = cost.as_ref().filter(|_| text.limit.cost.is_none())
                && let Some((severity, shortfall)) = limit::shortfall(&text.limit, hits)
            {
                let message = format!("each request on \"{name}\" costs {hits}, but {shortfall}");
                cost.remark(severity, Diagnostic::new(message));
            }
        }
    }
    Some(())
}
