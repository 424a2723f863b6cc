//! Warnings for routes on which a default of version 1 is likely to hurt, that redirect to themselves, or that
//! lack the value of a placeholder.

use std::collections::BTreeMap;

use weir_model::requests::{
    Allowance, Credential, Handler, HeaderPart, RequestLimit, Requests, Route, Version,
};

use crate::{Diagnostic, Value};

/// Number of requests that an ordinary page sends at once.
pub(super) const REQUESTS_OF_A_PAGE: u32 = 10;

/// Gives each warning once, at the first route that it concerns. `places` has a value of each route.
pub(super) fn check(requests: &Requests, places: &[Value<'_>]) {
    let warn = |find: &dyn Fn(&Route) -> Option<Diagnostic>| {
        let mut routes = requests.routes.iter().zip(places);
        if let Some((diagnostic, place)) =
            routes.find_map(|(route, place)| Some((find(route)?, place)))
        {
            place.warning(diagnostic);
        }
    };
    warn(&endless_redirect);
    warn(&missing_segment);
    warn(&|route| missing_token(route, requests));
    let defaults = requests.version.defaults();
    if !defaults.passes_headers_of_other_routes {
        let mut setters: BTreeMap<&str, usize> = BTreeMap::new();
        for (name, _) in requests
            .routes
            .iter()
            .flat_map(|route| &route.request_headers.set)
        {
            *setters.entry(name).or_default() += 1;
        }
        warn(&|route| lost_header(route, |name| setters[name] < requests.routes.len()));
    }
    if !defaults.passes_methods_to_shorter_paths {
        let mut for_get: BTreeMap<(&str, &[_]), &Route> = BTreeMap::new();
        for route in requests.routes.iter().filter(|route| takes_get(route)) {
            for_get.insert((route.path.trim_end_matches('/'), &route.hosts), route);
        }
        warn(&|route| {
            hidden_page(route, |path| {
                [&route.hosts[..], &[]]
                    .into_iter()
                    .find_map(|hosts| for_get.get(&(path, hosts)).copied())
            })
        });
    }
    let limits =
        |route: &Route| Vec::from_iter(route.limits.iter().map(|&at| &requests.limits[at]));
    warn(&|route| slow_model(route, &limits(route)));
    if !defaults.exempts_preflights {
        warn(&|route| counted_preflights(route, &limits(route)));
    }
}

/// Finds the counterpart of nginx's `location = /a { return 308 /a/; }`.
fn endless_redirect(route: &Route) -> Option<Diagnostic> {
    let Handler::Respond(response) = &route.handler else {
        return None;
    };
    let target = response.location.as_ref()?.split(['?', '#']).next()?;
    let is_own = matches!(target.strip_prefix(&route.path), Some("" | "/"));
    (is_own && route.is_exact && takes_get(route) && response.status / 100 == 3).then(|| {
        Diagnostic::new(format!(
            "route \"{}\" redirects to itself, since it matches with and without a final slash",
            route.name
        ))
        .suggest("remove the route, or name another `location`")
    })
}

fn missing_segment(route: &Route) -> Option<Diagnostic> {
    let Route { name, path, .. } = route;
    let segment = route.sent_parts().find_map(|part| match part {
        HeaderPart::Path(segment) if route.variable_position(segment).is_none() => Some(segment),
        _ => None,
    })?;
    let message = format!(
        "the path \"{path}\" of route \"{name}\" has no segment {{{segment}}}, so the header with {{path:{segment}}} is left out"
    );
    Some(Diagnostic::new(message).suggest(format!("write {{{segment}}} in that path")))
}

fn missing_token(route: &Route, requests: &Requests) -> Option<Diagnostic> {
    let claim = route.sent_parts().find_map(HeaderPart::claim)?;
    let is_jwt = |&at: &usize| matches!(requests.auths[at].credential, Credential::Jwt(_));
    (!route.auth.iter().any(is_jwt)).then(|| {
        Diagnostic::new(format!(
            "route \"{}\" accepts no JSON Web Tokens, so the header with {{claim:{claim}}} is left out",
            route.name
        ))
        .suggest("name an [[auth]] with `jwt` in its `auth`")
    })
}

fn lost_header(route: &Route, is_unset_somewhere: impl Fn(&str) -> bool) -> Option<Diagnostic> {
    let is_ordinary = |name: &str| {
        [
            "accept",
            "content-",
            "cache-control",
            "cookie",
            "origin",
            "referer",
            "user-agent",
        ]
        .iter()
        .any(|start| name.starts_with(start))
    };
    let name = route.reserved_headers(Version::One).find(|name| {
        is_ordinary(name)
            && is_unset_somewhere(name)
            && route
                .reserved_headers(Version::Two)
                .all(|other| other != *name)
    })?;
    let message = format!(
        "route \"{}\" sets \"{name}\", so the gate removes that header from requests on all other routes",
        route.name
    );
    Some(
        Diagnostic::new(message)
            .suggest("write `version = 2`, or take the header out of `request_headers`"),
    )
}

fn takes_get(route: &Route) -> bool {
    route.methods.is_empty() || route.methods.iter().any(|method| method == "GET")
}

/// Finds a route for a form's `POST` that hides the form. `for_get` returns the route for `GET` with a path.
fn hidden_page<'r>(
    route: &Route,
    for_get: impl Fn(&str) -> Option<&'r Route>,
) -> Option<Diagnostic> {
    let Route { name, path, .. } = route;
    let shorter = path.rmatch_indices('/').map(|(end, _)| &path[..end]);
    let other = [path.as_str()]
        .into_iter()
        .chain(shorter)
        .find_map(for_get)?;
    (other.path != *path && other.has_same_guard(route)).then(|| {
        Diagnostic::new(format!("GET {path} gets 405, since route \"{name}\" does not list that method"))
            .suggest(format!("write `version = 2` to let route \"{}\" take it, or add a route with this path and without `methods`", other.name))
    })
}

fn slow_model(route: &Route, limits: &[&RequestLimit]) -> Option<Diagnostic> {
    let Route { name, timeout, .. } = route;
    let longer = Version::Two.defaults().timeout;
    let counts_tokens = limits.iter().any(|limit| limit.cost.is_some());
    (counts_tokens && !route.states_timeout && *timeout < longer).then(|| {
        Diagnostic::new(format!("route \"{name}\" counts tokens, and a model often needs longer than its timeout of {timeout:?}"))
            .suggest(format!("write `timeout = \"{longer:?}\"`, or `version = 2`"))
    })
}

fn counted_preflights(route: &Route, limits: &[&RequestLimit]) -> Option<Diagnostic> {
    route.cors.as_ref()?;
    let is_tight = |limit: &&&RequestLimit| {
        matches!(limit.allowance, Allowance::Quota { .. })
            || limit.allowance.capacity() < REQUESTS_OF_A_PAGE
    };
    let limit = limits
        .iter()
        .filter(|limit| limit.counts_unknown_paths() && !limit.is_shadow)
        .find(is_tight)?;
    let message = format!(
        "the preflights of browsers on route \"{}\" count in limit \"{}\"",
        route.name, limit.name
    );
    Some(Diagnostic::new(message).suggest("write `version = 2`, or give the limit `routes`"))
}
