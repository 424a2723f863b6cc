//! The choice among the routes whose paths match: by letter case and method, and never around a guard.

use alloc::vec::Vec;

use weir_model::requests::{Requests, Route};

use crate::path::{name_of, names};

/// The result of a look-up. Numbers are positions in [`Requests::routes`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Match {
    /// This route serves the request.
    Route(usize),
    /// The path has no route for the method.
    MethodNotAllowed {
        /// The routes that serve other methods there.
        routes: Vec<usize>,
    },
    /// Some servers read the path as that of a route with more protection.
    Ambiguous,
    /// No route has this host and path.
    NotFound,
}

/// Selects the route. `groups` has the routes that match `path` in any letter case, the best first.
pub(super) fn select<'t>(
    requests: &Requests,
    groups: impl Iterator<Item = &'t [usize]>,
    method: &str,
    path: &str,
) -> Match {
    let routes = &requests.routes;
    // These have a better rank than the route that is taken.
    let mut with_other_case = Vec::new();
    let mut with_other_methods: Vec<usize> = Vec::new();
    for group in groups {
        let matching = group
            .iter()
            .copied()
            .filter(|&index| has_spelling(&routes[index], path));
        let Some(index) = matching
            .clone()
            .find(|&index| takes(&routes[index], method))
        else {
            if matching.clone().next().is_none() {
                with_other_case.push(group);
                continue;
            }
            with_other_methods.extend(matching);
            if requests.version.defaults().passes_methods_to_shorter_paths {
                continue;
            }
            break;
        };
        let taken = &routes[index];
        if !with_other_methods
            .iter()
            .all(|&other| routes[other].has_same_guard(taken))
        {
            break;
        }
        if !taken.methods.is_empty() && !taken.methods.iter().any(|listed| listed == method) {
            with_other_methods.push(index);
            break;
        }
        let is_ambiguous = with_other_case
            .iter()
            .any(|group| protects_more(requests, group, method, taken));
        return if is_ambiguous {
            Match::Ambiguous
        } else {
            Match::Route(index)
        };
    }
    if with_other_methods.is_empty() {
        return Match::NotFound;
    }
    Match::MethodNotAllowed {
        routes: with_other_methods,
    }
}

/// Returns true if `path`, which matches the route apart from letter case, has a case that the route accepts.
pub(super) fn has_spelling(route: &Route, path: &str) -> bool {
    let has_capitals = |text: &str| {
        text.bytes()
            .fold(false, |found, byte| found | may_be_capital(byte))
    };
    path.starts_with(&route.path)
        || !has_capitals(path) && !has_capitals(&route.path)
        || route.segments().zip(names(path)).all(|(own, sent)| {
            own.map(name_of).is_none_or(|own| {
                own == sent || route.ignores_case && own.eq_ignore_ascii_case(&sent)
            })
        })
}

const fn may_be_capital(byte: u8) -> bool {
    byte.is_ascii_uppercase() || byte == b'%' || !byte.is_ascii()
}

/// Returns true if no other route may take the method. Django reads `post` as `POST`, so case is ignored.
pub(super) fn takes(route: &Route, method: &str) -> bool {
    let mut methods = route.methods.iter();
    route.methods.is_empty() || methods.any(|listed| listed.eq_ignore_ascii_case(method))
}

/// Returns true if the routes of `group` would refuse or count a request that `taken` does not.
fn protects_more(requests: &Requests, group: &[usize], method: &str, taken: &Route) -> bool {
    let mut routes = group.iter().map(|&index| &requests.routes[index]);
    let mut for_method = routes
        .clone()
        .filter(|route| takes(route, method))
        .peekable();
    if for_method.peek().is_some() {
        return for_method.any(|meant| requests.is_avoided(meant, taken));
    }
    !(requests.version.defaults().passes_methods_to_shorter_paths
        && routes.all(|route| route.has_same_guard(taken)))
}
