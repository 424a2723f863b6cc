//! The requests that stay with a guarded route, although a route with a weaker guard has a better rank.
//!
//! The better route gets them only if it is an *exception*: it names the guarded part itself, as `/admin/docs` does for
//! `/admin`. `/{lang}/docs` does not, and neither does a route with a wider `host`.

use weir_model::requests::Route;

use crate::{fit::takes, tree::Group};

/// Maximum number of groups among which an exception from a guard is sought. Further ones make none, so the bound can
/// only keep a guard in force.
const MAX_EXCEPTIONS: usize = 16;

/// The routes of a document, for the requests with one method.
#[derive(Clone, Copy)]
pub(super) struct Guards<'a> {
    pub(super) routes: &'a [Route],
    pub(super) method: &'a str,
}

impl<'a> Guards<'a> {
    /// Returns the position of the first of the `worse` groups that keeps a request from `wanted`, a route of `own`.
    /// Only routes with `may_guard` keep it, and only those with `may_except` are exceptions.
    pub(super) fn keeper<'t>(
        self,
        wanted: &Route,
        own: Group<'t>,
        worse: impl Iterator<Item = Group<'t>> + Clone,
        may_guard: impl Fn(&Route) -> bool,
        may_except: impl Fn(&Route) -> bool,
    ) -> Option<usize> {
        let is_exception = |group: Group<'_>| {
            let mut routes = self.routes_of(group);
            routes.any(|route| takes(route, self.method) && may_except(route))
        };
        worse.clone().enumerate().position(|(position, group)| {
            let mut between = worse.clone().take(position.min(MAX_EXCEPTIONS));
            self.guards_more(group, wanted, &may_guard)
                && !self.names(own, group)
                && !between.any(|other| self.names(other, group) && is_exception(other))
        })
    }

    /// Returns true if there is a [keeper](Self::keeper) for a server that ignores letter case.
    pub(super) fn is_kept_in_any_case<'t>(
        self,
        wanted: &Route,
        own: Group<'t>,
        worse: impl Iterator<Item = Group<'t>> + Clone,
        may_except: impl Fn(&Route) -> bool,
    ) -> bool {
        self.keeper(wanted, own, worse, |_| true, may_except)
            .is_some()
    }

    /// Returns true if a group has a stronger guard than `wanted`. The credentials and networks of a route for other methods
    /// count too, since many handlers ignore the method. Its fixed response does not.
    fn guards_more(
        self,
        group: Group<'_>,
        wanted: &Route,
        counts: impl Fn(&Route) -> bool,
    ) -> bool {
        let is_stronger = |route: &Route| route.has_stronger_guard_than(wanted);
        if !self.routes_of(group).any(is_stronger) {
            return false;
        }
        let mut routes = self.routes_of(group).filter(|route| counts(route));
        match routes.clone().find(|route| takes(route, self.method)) {
            Some(route) => is_stronger(route),
            None => routes.any(|route| {
                is_stronger(route)
                    && wanted.admits_all_clients_of(route)
                    && !route.admits_all_clients_of(wanted)
            }),
        }
    }

    /// Returns true if `inner` has each literal segment of the worse group `outer`, and no wider `host`.
    fn names(self, inner: Group<'_>, outer: Group<'_>) -> bool {
        let [own, its] = [inner, outer].map(|group| self.routes[group.routes[0]].segments());
        inner.host_rank >= outer.host_rank
            && own
                .zip(its)
                .all(|(own, its)| own.is_some() || its.is_none())
    }

    fn routes_of(self, group: Group<'_>) -> impl Iterator<Item = &'a Route> + Clone {
        group.routes.iter().map(move |&index| &self.routes[index])
    }
}
