//! The routes of each limit. Entries with errors of their own are `None` and left out.

use std::collections::BTreeMap;

use weir_model::requests::{Per, RequestLimit, Route};

use super::{LimitText, body, minimum, reach, shortfall};
use crate::{
    Diagnostic,
    requests::{language::MAX_LIMITS_PER_ROUTE, route::RouteText},
};

/// Adds each limit to its routes, and checks that they fit each other. Returns `None` at the first route with too
/// many limits, which bounds the work.
pub(in crate::requests) fn attach(
    routes: &mut [Option<RouteText<'_>>],
    limits: &[Option<LimitText<'_>>],
) -> Option<()> {
    let is_complete = routes.iter().all(Option::is_some) && limits.iter().all(Option::is_some);
    let mut routes: Vec<_> = routes.iter_mut().flatten().collect();
    let positions: BTreeMap<_, _> = routes
        .iter()
        .map(|text| text.route.name.clone())
        .zip(0..)
        .collect();
    let mut attached = Vec::new();
    for (position, text) in limits.iter().enumerate() {
        let Some(text) = text else { continue };
        let own = own_routes(text, &positions);
        for &index in &own {
            let RouteText { route, path, .. } = &mut *routes[index];
            if route.limits.len() == MAX_LIMITS_PER_ROUTE {
                path.error(Diagnostic::new(format!(
                    "more than {MAX_LIMITS_PER_ROUTE} limits apply to route \"{}\"",
                    route.name
                )));
                return None;
            }
            route.limits.push(position);
            check_cost(&text.limit, routes[index]);
        }
        attached.push((text, own));
    }
    for (text, own) in attached {
        let own: Vec<&Route> = own.iter().map(|&index| &routes[index].route).collect();
        check_wait(text, &own);
        body::check_routes(text, &own);
        minimum::check(text, &own);
        if is_complete {
            reach::check(text, &own);
            check_per(text, &own, limits);
        }
    }
    if is_complete {
        minimum::check_plans(limits);
    }
    Some(())
}

/// Returns the positions of the routes that `routes`, `only.routes` and `except.routes` leave.
fn own_routes(text: &LimitText<'_>, positions: &BTreeMap<String, usize>) -> Vec<usize> {
    let RequestLimit { only, except, .. } = &text.limit;
    let only = Some(&only.routes).filter(|names| !names.is_empty());
    let candidates = match text.routes.as_ref().or(only) {
        Some(names) => Vec::from_iter(names),
        None => positions.keys().collect(),
    };
    let is_own = |name: &&String| {
        only.is_none_or(|names| names.contains(*name)) && !except.routes.contains(*name)
    };
    let mut own: Vec<_> = candidates
        .into_iter()
        .filter(is_own)
        .filter_map(|name| positions.get(name).copied())
        .collect();
    own.sort_unstable();
    own
}

fn check_cost(limit: &RequestLimit, RouteText { route, cost, .. }: &RouteText<'_>) {
    let hits = limit.hits(route);
    if let Some(cost) = cost.as_ref().filter(|_| limit.cost.is_none())
        && let Some((severity, shortfall)) = shortfall(limit, hits)
    {
        let message = format!(
            "each request on \"{}\" costs {hits}, but {shortfall}",
            route.name
        );
        cost.remark(severity, Diagnostic::new(message));
    }
}

fn check_wait(text: &LimitText<'_>, routes: &[&Route]) {
    if let Some((wait, value)) = text.limit.wait.zip(text.keys.wait.as_ref())
        && let Some(Route { name, timeout, .. }) = routes.iter().find(|route| wait >= route.timeout)
    {
        value.error(
            Diagnostic::new(format!(
                "a request on \"{name}\" would time out before it is admitted"
            ))
            .suggest(format!("its timeout is {timeout:?}")),
        );
    }
}

/// Reports values that routes lack, and values with which a client gets any number of counters.
fn check_per(text: &LimitText<'_>, routes: &[&Route], limits: &[Option<LimitText<'_>>]) {
    let Some(value) = &text.keys.per else { return };
    for part in &text.limit.per {
        let lacking = |route: &&Route| lack_of(part, route);
        match routes.iter().find_map(lacking) {
            Some(lack)
                if matches!(part, Per::Path(_))
                    && routes.iter().all(|route| lacking(route).is_some()) =>
            {
                return value.error(lack);
            }
            Some(lack) => value.warning(lack),
            None => {}
        }
    }
    let unguarded = routes.iter().find_map(|route| {
        let part = free_part(&text.limit, route)?;
        let mut others = route.limits.iter().flat_map(|&position| &limits[position]);
        (!others.any(|other| bounds_clients(&other.limit, route))).then_some((part, &route.name))
    });
    if let Some((part, route)) = unguarded {
        value.warning(
            Diagnostic::new(format!("clients choose \"{part}\", so on route \"{route}\" they get a new counter with each new value"))
                .suggest("add a limit with `per = [\"address\"]` or `per = [\"customer\"]` beside it"),
        );
    }
}

/// Describes why the requests of a route do not have the value that the author expects.
fn lack_of(part: &Per, route: &Route) -> Option<Diagnostic> {
    let Route { name, path, .. } = route;
    match part {
        Per::Path(segment) if route.variable_position(segment).is_none() => Some(
            Diagnostic::new(format!("the path \"{path}\" of route \"{name}\" has no segment {{{segment}}}"))
                .suggest(format!("write {{{segment}}} in that path, or list the routes that have it in `routes`")),
        ),
        Per::Header(header) if route.request_headers.set.iter().any(|(set, _)| set == header) => Some(
            Diagnostic::new(format!("route \"{name}\" sets \"{header}\" after its limits, so the client's own value counts"))
                .suggest("write \"customer\" to count by the authenticated client"),
        ),
        _ => None,
    }
}

/// Returns a part of `per` that can have any value on a route.
fn free_part<'l>(limit: &'l RequestLimit, route: &Route) -> Option<&'l Per> {
    limit.per.iter().find(|part| match part {
        Per::Host => route.hosts.is_empty() || route.hosts.iter().any(|host| host.starts_with('*')),
        Per::Body(name) => limit.only.body.iter().all(|(listed, _)| listed != name),
        part => part.is_chosen_by_client(),
    })
}

fn bounds_clients(limit: &RequestLimit, route: &Route) -> bool {
    !limit.is_shadow
        && limit.only.headers.is_empty()
        && limit.only.body.is_empty()
        && limit
            .per
            .iter()
            .any(|part| *part == Per::Address || part.names_client())
        && free_part(limit, route).is_none()
}
