//! The table of routes, and the look-up of a request in all readings of its path.

use alloc::borrow::Cow;

use weir_model::requests::{Requests, Route};

use crate::{
    hosts::MatchedHosts,
    literal,
    path::{PathError, normalize_path},
    selection::{Match, select},
    slashes::SlashedPath,
    tree::{Reading, Tree},
};

/// An index of the routes of one document.
#[derive(Clone, Debug)]
pub struct Table {
    tree: Tree,
}

impl Table {
    /// Builds the table of a document.
    #[must_use]
    pub fn new(requests: &Requests) -> Self {
        Self {
            tree: Tree::new(&requests.routes),
        }
    }

    /// Returns the route for a `Host` header, a method and a path as the client sent it, and the normal
    /// form of that path. `requests` is the document of this table.
    ///
    /// # Errors
    ///
    /// [`PathError`], if servers could disagree about the meaning of the path.
    pub fn find<'p>(
        &self,
        requests: &Requests,
        host: &str,
        method: &str,
        path: &'p str,
    ) -> Result<(Match, Cow<'p, str>), PathError> {
        let lookup = self.lookup(requests, host, method);
        match normalize_path(path) {
            Ok(Cow::Borrowed(plain)) if !plain.contains(';') => {
                Ok((lookup.select(Reading::whole(plain)), plain.into()))
            }
            _ if requests.version.defaults().passes_slashes && SlashedPath::is_needed_for(path) => {
                let path = SlashedPath::new(path)?;
                Ok((lookup.find_slashed(&path)?, path.kept.into()))
            }
            normal => normal.map(|path| (lookup.find(&path), path)),
        }
    }

    /// Returns true if a server that compares segments literally reads `path` as that of a route with a
    /// guard that `taken` lacks. For Express, `/admin/public;x` is not in `/admin/public`.
    #[must_use]
    pub fn is_guarded_literally(
        &self,
        requests: &Requests,
        host: &str,
        method: &str,
        path: &str,
        taken: &Route,
    ) -> bool {
        self.lookup(requests, host, method)
            .is_guarded_literally(path, taken)
    }

    /// Returns true if a request that takes the route at `taken` avoids a guard, a limit or a list of methods when
    /// its service reads it with another `method`.
    #[must_use]
    pub fn is_avoided_by_method(
        &self,
        requests: &Requests,
        host: &str,
        method: &str,
        path: &str,
        taken: usize,
    ) -> bool {
        let routes = &requests.routes;
        match self.find(requests, host, method, path) {
            Ok((Match::Route(meant), _)) => {
                meant != taken && requests.is_avoided(&routes[meant], &routes[taken])
            }
            _ => true,
        }
    }

    /// Returns true if the `host` of a route matches this one.
    #[must_use]
    pub fn has_host(&self, host: &str) -> bool {
        self.tree.hosts.matching(host).best_first().next().is_some()
    }

    fn lookup<'a>(&'a self, requests: &'a Requests, host: &str, method: &'a str) -> Lookup<'a> {
        Lookup {
            tree: &self.tree,
            requests,
            hosts: self.tree.hosts.matching(host),
            method,
        }
    }
}

/// The parts of a look-up that are the same for all readings of the path.
struct Lookup<'a> {
    tree: &'a Tree,
    requests: &'a Requests,
    hosts: MatchedHosts,
    method: &'a str,
}

impl Lookup<'_> {
    fn select(&self, reading: Reading<'_>) -> Match {
        let groups = self.tree.matching(&self.hosts, reading);
        select(self.requests, &groups, self.method, reading.path)
    }

    fn find(&self, path: &str) -> Match {
        match self.select(Reading::whole(path)) {
            Match::Route(index)
                if self.is_guarded_literally(path, &self.requests.routes[index]) =>
            {
                Match::Ambiguous
            }
            found => found,
        }
    }

    fn find_slashed(&self, path: &SlashedPath) -> Result<Match, PathError> {
        let found = self.select(Reading::whole(&path.kept));
        if !path.all_readings(|reading| self.select(reading) == found) {
            return Err(PathError::SlashesChangeRoute);
        }
        let Match::Route(index) = found else {
            return Ok(found);
        };
        let taken = &self.requests.routes[index];
        path.check_counted_variables(self.requests, taken)?;
        if path
            .forms()
            .any(|form| self.is_guarded_literally(form, taken))
        {
            return Ok(Match::Ambiguous);
        }
        Ok(found)
    }

    fn is_guarded_literally(&self, path: &str, taken: &Route) -> bool {
        literal::forms(path).iter().any(|form| {
            let groups = self.tree.matching(&self.hosts, Reading::whole(form));
            literal::reaches_stricter_route(
                &self.requests.routes,
                &groups,
                self.method,
                form,
                taken,
            )
        })
    }
}
