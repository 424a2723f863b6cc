//! The choice among the routes whose paths match: by letter case and method, and never around a guard.

use alloc::vec::Vec;

use weir_model::requests::{Requests, Route};

use crate::{
    fit::{has_spelling, takes},
    guards::Guards,
    tree::Groups,
};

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

/// Selects the route. `groups` has the routes that match `path` in any letter case.
pub(super) fn select(requests: &Requests, groups: &Groups<'_>, method: &str, path: &str) -> Match {
    let routes = &requests.routes;
    // These have a better rank than the route that is taken.
    let mut with_other_case = Vec::new();
    let mut with_other_methods: Vec<usize> = Vec::new();
    let guards = Guards { routes, method };
    let is_spelled = |route: &Route| has_spelling(route, path);
    // The number of groups before the one that keeps the request from a better route.
    let mut passed_over = 0;
    let mut is_kept = false;
    let mut worse = groups.best_first();
    while let Some(group) = worse.next() {
        let is_passed_over = passed_over > 0;
        passed_over -= usize::from(is_passed_over);
        let matching = group.routes.iter().copied();
        let matching = matching.filter(|&index| is_spelled(&routes[index]));
        if matching.clone().next().is_none() {
            with_other_case.push(group.routes);
            continue;
        }
        if is_passed_over {
            continue;
        }
        let keeper = |index: usize| {
            guards.keeper(&routes[index], group, worse.clone(), is_spelled, is_spelled)
        };
        let Some(index) = matching
            .clone()
            .find(|&index| takes(&routes[index], method))
        else {
            // Routes that would lose the request do not refuse its method, unless it was kept for their guard.
            if !is_kept && matching.clone().all(|index| keeper(index).is_some()) {
                continue;
            }
            with_other_methods.extend(matching);
            if requests.version.defaults().passes_methods_to_shorter_paths {
                continue;
            }
            break;
        };
        if let Some(position) = keeper(index) {
            (passed_over, is_kept) = (position, true);
            continue;
        }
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
            .any(|group| protects_more(requests, group, method, taken))
            || guards.is_kept_in_any_case(taken, group, worse, is_spelled);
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
