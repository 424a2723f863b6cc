//! The table of routes: a tree of segments for each host.

use alloc::{borrow::Cow, boxed::Box, collections::BTreeMap, string::String, vec, vec::Vec};
use core::iter::from_fn;

use weir_model::requests::{Requests, Route};

use super::{
    path::{PathError, fold_case, literal_prefixes, names, normalize_path},
    selection::{Match, select},
    slashes::SlashedPath,
};

/// The position of the tree for routes that name no host.
const EVERY_HOST: usize = 0;

/// An index of the routes of one document. It needs one search for each segment of a path.
#[derive(Clone, Debug)]
pub struct Table {
    /// The root of each host's tree.
    hosts: BTreeMap<String, usize>,
    nodes: Vec<Node>,
}

/// A path, without regard to letter case.
#[derive(Clone, Debug, Default)]
struct Node {
    parent: Option<usize>,
    depth: usize,
    children: BTreeMap<Box<[u8]>, usize>,
    /// The routes with any spelling of this path. Those for all methods are the last.
    routes: Vec<usize>,
}

impl Table {
    /// Builds the table of a document.
    #[must_use]
    pub fn new(requests: &Requests) -> Self {
        let mut table = Self {
            hosts: BTreeMap::new(),
            nodes: vec![Node::default()],
        };
        for (index, route) in requests.routes.iter().enumerate() {
            let mut roots: Vec<_> = route.hosts.iter().map(|host| table.root(host)).collect();
            if roots.is_empty() {
                roots.push(EVERY_HOST);
            }
            for root in roots {
                let node = names(&route.path)
                    .fold(root, |node, name| table.child(node, &fold_case(&name)));
                table.nodes[node].routes.push(index);
            }
        }
        for node in &mut table.nodes {
            node.routes
                .sort_by_key(|&index| requests.routes[index].methods.is_empty());
        }
        table
    }

    /// Returns the route for a `Host` header, a method and a path as the client sent it, and the path
    /// for the service. `requests` is the document of this table.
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
        let find = |path: &str| match select(requests, self.prefixes(host, path), method, path) {
            Match::Route(index)
                if self.is_guarded_literally(
                    requests,
                    host,
                    method,
                    path,
                    &requests.routes[index],
                ) =>
            {
                Match::Ambiguous
            }
            found => found,
        };
        let normal = normalize_path(path);
        if matches!(normal, Ok(Cow::Borrowed(_)))
            || !requests.version.defaults().passes_slashes
            || !SlashedPath::is_needed_for(path)
        {
            return normal.map(|path| (find(&path), path));
        }
        let path = SlashedPath::new(path)?;
        let [found, others @ ..] = path.readings().map(find);
        if others.iter().any(|other| *other != found) {
            return Err(PathError::SlashesChangeRoute);
        }
        Ok((found, Cow::Owned(path.kept)))
    }

    /// Returns true if a server that compares segments literally reads `path` as a shorter one than that of
    /// `taken`, with a guard that `taken` lacks. For Express, `/admin/public;x` is not in `/admin/public`.
    #[must_use]
    pub fn is_guarded_literally(
        &self,
        requests: &Requests,
        host: &str,
        method: &str,
        path: &str,
        taken: &Route,
    ) -> bool {
        let rest = path.strip_prefix(taken.path.trim_end_matches('/'));
        if rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('/')) {
            return false;
        }
        let is_stricter = |index: usize| !requests.routes[index].admits_all_clients_of(taken);
        literal_prefixes(path, names(&taken.path).count()).any(|prefix| {
            match select(requests, self.prefixes(host, prefix), method, prefix) {
                Match::Route(index) => is_stricter(index),
                Match::MethodNotAllowed { routes } => routes.into_iter().any(is_stricter),
                Match::Ambiguous => true,
                Match::NotFound => false,
            }
        })
    }

    /// Returns true if a route names this host.
    #[must_use]
    pub fn has_host(&self, host: &str) -> bool {
        self.hosts.contains_key(host)
    }

    /// Returns the routes of each prefix of `path`: the longest first, and at equal length those that
    /// name the host.
    fn prefixes(&self, host: &str, path: &str) -> impl Iterator<Item = &[usize]> {
        let root = (!self.hosts.is_empty()).then(|| self.hosts.get(&*host_name(host)));
        let mut named = root.flatten().map(|&root| self.deepest(root, path));
        let mut general = Some(self.deepest(EVERY_HOST, path));
        let depth = |node: Option<&Node>| node.map(|node| node.depth);
        let nodes = from_fn(move || {
            let next = if depth(named) >= depth(general) {
                &mut named
            } else {
                &mut general
            };
            let node = (*next)?;
            *next = node.parent.map(|parent| &self.nodes[parent]);
            Some(node.routes.as_slice())
        });
        nodes.filter(|routes| !routes.is_empty())
    }

    fn deepest(&self, root: usize, path: &str) -> &Node {
        let mut names = names(path);
        let mut node = &self.nodes[root];
        while !node.children.is_empty()
            && let Some(name) = names.next()
            && let Some(&child) = node.children.get(&*fold_case(&name))
        {
            node = &self.nodes[child];
        }
        node
    }

    fn root(&mut self, host: &str) -> usize {
        *self.hosts.entry(host.into()).or_insert_with(|| {
            self.nodes.push(Node::default());
            self.nodes.len() - 1
        })
    }

    fn child(&mut self, parent: usize, name: &[u8]) -> usize {
        let next = self.nodes.len();
        let child = *self.nodes[parent]
            .children
            .entry(name.into())
            .or_insert(next);
        if child == next {
            self.nodes.push(Node {
                parent: Some(parent),
                depth: self.nodes[parent].depth + 1,
                ..Node::default()
            });
        }
        child
    }
}

/// Returns the value of a `Host` header in lower case, without port and final dot.
#[must_use]
pub fn host_name(host: &str) -> Cow<'_, str> {
    let name = match host.bytes().rposition(|byte| matches!(byte, b':' | b']')) {
        Some(colon) if host.as_bytes()[colon] == b':' => &host[..colon],
        _ => host,
    };
    let name = name.strip_suffix('.').unwrap_or(name);
    if name.bytes().any(|byte| byte.is_ascii_uppercase()) {
        Cow::Owned(name.to_ascii_lowercase())
    } else {
        Cow::Borrowed(name)
    }
}
