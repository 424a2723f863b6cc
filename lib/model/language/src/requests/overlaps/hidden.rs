//! Warnings for routes that lose their requests to the variables, the wider `host` or the further methods of another
//! route.

use std::collections::BTreeMap;

use weir_model::requests::{Requests, Route};

use crate::{Diagnostic, Value, requests::route::RouteText};

/// Maximum number of paths and routes that are examined for a file. Each route has an equal part, after
/// which it gets no warning.
const MAX_STEPS: usize = 2_000_000;

pub(super) fn check(routes: &[&RouteText<'_>]) {
    let has_variables = routes.iter().any(|text| text.route.path.contains('{'));
    if !has_variables && !routes.iter().any(|text| guards_a_host(&text.route)) {
        return;
    }
    let root = Node::root(routes.iter().map(|text| &text.route));
    for RouteText { route, path, .. } in routes {
        let mut search = Search {
            root: &root,
            route,
            steps_left: MAX_STEPS / routes.len(),
        };
        let by_variables = has_variables.then(|| search.unreachable().or_else(|| search.crossed()));
        if let Some(diagnostic) = by_variables.flatten().or_else(|| search.opened()) {
            path.warning(diagnostic);
        }
    }
}

/// Warns of routes whose protection a client avoids with another method. `places` has a value of each route.
pub(in crate::requests) fn check_methods(requests: &Requests, places: &[Value<'_>]) {
    let routes = &requests.routes;
    if !requests.version.defaults().passes_methods_to_shorter_paths
        || routes.iter().all(|route| route.methods.is_empty())
    {
        return;
    }
    let root = Node::root(routes);
    for (route, place) in routes.iter().zip(places) {
        let mut search = Search {
            root: &root,
            route,
            steps_left: MAX_STEPS / routes.len(),
        };
        if let Some(diagnostic) = search.avoided_by_method(requests) {
            place.warning(diagnostic);
        }
    }
}

/// A path in the tree of all routes. The child `None` is a variable.
#[derive(Default)]
struct Node<'r> {
    children: BTreeMap<Option<&'r str>, Self>,
    routes: Vec<&'r Route>,
}

impl<'r> Node<'r> {
    fn root(routes: impl IntoIterator<Item = &'r Route>) -> Self {
        let mut root = Self::default();
        for route in routes {
            let node = route.segments().fold(&mut root, |node, segment| {
                node.children.entry(segment).or_default()
            });
            node.routes.push(route);
        }
        root
    }
}

/// The search for the routes that hide one route.
struct Search<'r> {
    root: &'r Node<'r>,
    route: &'r Route,
    steps_left: usize,
}

impl<'r> Search<'r> {
    /// Finds routes like an exact `/a` and `/a/{x}`, which leave nothing to the prefix `/a`.
    fn unreachable(&mut self) -> Option<Diagnostic> {
        let route = Some(self.route).filter(|route| !route.is_exact)?;
        let mut node = self.node(route.segments())?;
        let twin = self.find(node, |other| {
            other.is_exact
                && covers(other, route)
                && is_part(&route.hosts, &other.hosts, String::eq)
                && other.hosts.is_empty() == route.hosts.is_empty()
        })?;
        loop {
            node = node.children.get(&None)?;
            let takes = |other: &Route| covers(other, route) && !keeps_a_host(route, other);
            if let Some(longer) = self.find(node, |other| !other.is_exact && takes(other)) {
                let message = format!(
                    "route \"{}\" is hidden: \"{}\" takes its path, and \"{}\" the longer ones",
                    route.name, twin.name, longer.name
                );
                let advice = format!("remove it, or give \"{}\" `exact = true`", longer.name);
                return Some(Diagnostic::new(message).suggest(advice));
            }
            self.find(node, takes)?;
        }
    }

    /// Examines the routes that share requests with this one, and have a variable for one of its literals.
    fn crossed(&mut self) -> Option<Diagnostic> {
        let own = Vec::from_iter(self.route.segments());
        let last_literal = own.iter().rposition(Option::is_some)?;
        let mut pending = vec![(self.root, 0, false)];
        while let Some((node, depth, has_crossed)) = pending.pop() {
            self.step()?;
            if !has_crossed && depth > last_literal || self.route.is_exact && depth > own.len() {
                continue;
            }
            if depth >= own.len() {
                for other in &node.routes {
                    self.step()?;
                    if let Some(diagnostic) = self.loss_to(other) {
                        return Some(diagnostic);
                    }
                }
            }
            if let Some(literal @ Some(_)) = own.get(depth) {
                pending.extend(
                    node.children
                        .get(literal)
                        .map(|child| (child, depth + 1, has_crossed)),
                );
                pending.extend(
                    node.children
                        .get(&None)
                        .map(|child| (child, depth + 1, true)),
                );
            } else {
                let children = node
                    .children
                    .values()
                    .take(self.steps_left.saturating_sub(pending.len()));
                let start = pending.len();
                pending.extend(children.map(|child| (child, depth + 1, has_crossed)));
                // A variable hides the most, so it is examined first.
                pending[start..].reverse();
            }
        }
        None
    }

    /// Reports a route that takes guarded requests from this one, or all that are below its path. A route
    /// for the paths that both match settles the matter. A route with a weaker guard takes nothing.
    fn loss_to(&mut self, other: &'r Route) -> Option<Diagnostic> {
        let route = Some(self.route).filter(|route| !route.has_stronger_guard_than(other))?;
        let loss = if takes_all_below(other, route) {
            "all paths below its own"
        } else if route.is_stricter_than(other) && outranks(other, route) && meets(other, route) {
            "requests that it guards"
        } else {
            return None;
        };
        let mut own = route.segments();
        let common = Vec::from_iter(
            other
                .segments()
                .map(|segment| own.next().flatten().or(segment)),
        );
        if let Some(node) = self.node(common.iter().copied())
            && self
                .find(node, |third| meets(third, route) && meets(third, other))
                .is_some()
        {
            return None;
        }
        self.step()?;
        let written = common.iter().zip(other.path.split('/').skip(1));
        let path: String = written
            .flat_map(|(literal, written)| ["/", literal.unwrap_or(written)])
            .collect();
        let message = format!(
            "route \"{}\" hides a part of \"{}\", which loses {loss}: {path}",
            other.name, route.name
        );
        Some(Diagnostic::new(message).suggest(format!(
            "add a route with the path \"{path}\", which wins over both"
        )))
    }

    /// Finds a route with a longer path and a wider `host` whose own guard admits other clients than that of this one.
    fn opened(&mut self) -> Option<Diagnostic> {
        let route = Some(self.route).filter(|route| guards_a_host(route))?;
        let mut pending = vec![self.node(route.segments())?];
        while let Some(parent) = pending.pop() {
            for node in parent.children.values() {
                self.step()?;
                if let Some(diagnostic) = self.opened_at(node) {
                    return Some(diagnostic);
                }
                pending.push(node);
            }
        }
        None
    }

    /// Examines the routes with one path. A route that names the guarded host there settles the matter.
    fn opened_at(&mut self, node: &Node<'r>) -> Option<Diagnostic> {
        let route = self.route;
        route.hosts.iter().find_map(|host| {
            let other = self.find(node, |other| {
                (other.hosts.is_empty() || other.hosts.iter().any(|wide| is_within(host, wide)))
                    && other.service().is_some_and(|service| route.service() == Some(service))
                    && route.is_stricter_than(other)
                    && other.is_stricter_than(route)
                    && meets(other, route)
            })?;
            if self.find(node, |third| third.hosts.contains(host)).is_some() {
                return None;
            }
            self.step()?;
            let message = format!(
                "route \"{}\" hides a part of \"{}\", which loses requests that it guards: {host}{}",
                other.name, route.name, other.path
            );
            Some(Diagnostic::new(message).suggest("a longer path wins over a more specific `host`, so add a route with both"))
        })
    }

    /// Finds a shorter route that passes other methods to the same service, without this route's limits.
    fn avoided_by_method(&mut self, requests: &Requests) -> Option<Diagnostic> {
        let route = Some(self.route).filter(|route| !route.methods.is_empty())?;
        let own = route.segments().count();
        let mut taken = route.methods.clone();
        for (depth, node) in self.matching_paths()? {
            for other in &node.routes {
                self.step()?;
                let has_hosts = is_part(&route.hosts, &other.hosts, |host, wide| {
                    is_within(host, wide)
                }) || route.hosts.is_empty() && depth < own;
                if !has_hosts
                    || other.is_exact && depth < own
                    || is_part(&other.methods, &taken, String::eq)
                {
                    continue;
                }
                if depth < own
                    && other.has_same_guard(route)
                    && other
                        .service()
                        .is_some_and(|service| route.service() == Some(service))
                    && requests.is_avoided(route, other)
                {
                    let message = format!(
                        "with another method, {} takes route \"{}\" to the same service, and avoids a limit, the `cost`, the `max_body` or a header of \"{}\"",
                        route.path, other.name, route.name
                    );
                    return Some(Diagnostic::new(message).suggest(
                        "many handlers ignore the method, so remove `methods`, or add a route with this path and `respond = { status = 405 }`",
                    ));
                }
                if other.methods.is_empty() {
                    return None;
                }
                taken.extend_from_slice(&other.methods);
            }
        }
        None
    }

    /// Returns the paths that match all requests of this route, each with its number of segments. The best is first.
    fn matching_paths(&mut self) -> Option<Vec<(usize, &'r Node<'r>)>> {
        let mut found = vec![(0, self.root)];
        let mut start = 0;
        for segment in self.route.segments() {
            for index in core::mem::replace(&mut start, found.len())..found.len() {
                self.step()?;
                let (depth, node) = found[index];
                let literal = segment.and_then(|_| node.children.get(&segment));
                let children = node.children.get(&None).into_iter().chain(literal);
                found.extend(children.map(|child| (depth + 1, child)));
            }
        }
        found.reverse();
        Some(found)
    }

    fn node(&self, mut segments: impl Iterator<Item = Option<&'r str>>) -> Option<&'r Node<'r>> {
        segments.try_fold(self.root, |node, segment| node.children.get(&segment))
    }

    fn find(&mut self, node: &Node<'r>, is_wanted: impl Fn(&Route) -> bool) -> Option<&'r Route> {
        let mut routes = node
            .routes
            .iter()
            .map_while(|&route| self.step().map(|()| route));
        routes.find(|route| is_wanted(route))
    }

    fn step(&mut self) -> Option<()> {
        self.steps_left = self.steps_left.checked_sub(1)?;
        Some(())
    }
}

fn guards_a_host(route: &Route) -> bool {
    let is_guarded = route.needs_credential() || !route.from.is_empty();
    is_guarded && !route.hosts.is_empty() && !route.is_exact
}

/// Returns true if `route` keeps the requests for one of its hosts from a longer route, which does not name that host.
fn keeps_a_host(route: &Route, longer: &Route) -> bool {
    route.has_stronger_guard_than(longer)
        && route.hosts.iter().any(|host| !longer.hosts.contains(host))
}

fn outranks(one: &Route, other: &Route) -> bool {
    let [first, second] =
        [one, other].map(|route| route.segments().map(|segment| segment.is_some()));
    let by_length = first.clone().count().cmp(&second.clone().count());
    by_length.then_with(|| first.cmp(second)).is_gt()
}

fn takes_all_below(longer: &Route, route: &Route) -> bool {
    !longer.is_exact
        && longer.path.ends_with('}')
        && longer.segments().count() == route.segments().count() + 1
        && longer
            .segments()
            .zip(route.segments())
            .all(|(its, own)| its.is_none() || its == own)
        && covers(longer, route)
}

/// Returns true if `wide` has all hosts and methods of `narrow`.
fn covers(wide: &Route, narrow: &Route) -> bool {
    is_part(&narrow.methods, &wide.methods, String::eq)
        && is_part(&narrow.hosts, &wide.hosts, |host, other| {
            is_within(host, other)
        })
}

/// Returns true if both routes have a host and a method in common.
fn meets(one: &Route, other: &Route) -> bool {
    intersect(&one.methods, &other.methods, String::eq)
        && intersect(&one.hosts, &other.hosts, |one, other| {
            is_within(one, other) || is_within(other, one)
        })
}

fn is_within(host: &str, other: &str) -> bool {
    other
        .strip_prefix('*')
        .map_or(host == other, |domain| host.ends_with(domain))
}

/// Compares two lists, of which an empty one means all.
fn is_part<T>(part: &[T], whole: &[T], is_in: impl Fn(&T, &T) -> bool) -> bool {
    whole.is_empty()
        || !part.is_empty()
            && part
                .iter()
                .all(|one| whole.iter().any(|other| is_in(one, other)))
}

/// Compares two lists, of which an empty one means all.
fn intersect<T>(first: &[T], second: &[T], meet: impl Fn(&T, &T) -> bool) -> bool {
    first.is_empty()
        || second.is_empty()
        || first
            .iter()
            .any(|one| second.iter().any(|other| meet(one, other)))
}
