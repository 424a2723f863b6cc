//! The table of routes: a tree of segments for each host.

use alloc::{borrow::Cow, boxed::Box, collections::BTreeMap, string::String, vec, vec::Vec};

use weir_model::requests::Requests;

use super::path::names;

/// The position of the tree for routes that name no host.
const EVERY_HOST: usize = 0;

/// The result of a look-up. Numbers are positions in [`Requests::routes`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Match<'a> {
    /// This route serves the request.
    Route(usize),
    /// The longest matching path has no route for the method.
    MethodNotAllowed {
        /// The routes of that path, with their methods.
        routes: &'a [(usize, Vec<String>)],
    },
    /// No route has this host and path.
    NotFound,
}

/// Finds routes, with one search for each segment of the path.
#[derive(Clone, Debug)]
pub struct Table {
    /// The root of each host's tree.
    hosts: BTreeMap<String, usize>,
    nodes: Vec<Node>,
}

#[derive(Clone, Debug, Default)]
struct Node {
    children: BTreeMap<Box<[u8]>, usize>,
    /// The routes with this path, and their methods. A route for all methods is the last.
    routes: Vec<(usize, Vec<String>)>,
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
                let node = names(&route.path).fold(root, |node, name| table.child(node, &name));
                let routes = &mut table.nodes[node].routes;
                routes.push((index, route.methods.clone()));
                routes.sort_by_key(|(_, methods)| methods.is_empty());
            }
        }
        table
    }

    /// Returns the route for a `Host` header, a method and a normal path.
    ///
    /// The longest path wins, and at equal length the route that names the host. Only then are
    /// methods compared.
    #[must_use]
    pub fn find(&self, host: &str, method: &str, path: &str) -> Match<'_> {
        let named = self.hosts.get(&*host_name(host)).copied();
        let roots = [Some(EVERY_HOST), named].into_iter().flatten();
        let found = roots.filter_map(|root| self.longest(root, path));
        let Some((_, Node { routes, .. })) = found.max_by_key(|(depth, _)| *depth) else {
            return Match::NotFound;
        };
        let allows = |methods: &[String]| methods.is_empty() || methods.iter().any(|m| m == method);
        match routes.iter().find(|(_, methods)| allows(methods)) {
            Some((index, _)) => Match::Route(*index),
            None => Match::MethodNotAllowed { routes },
        }
    }

    /// Returns the deepest node with routes along `path`, and its depth.
    fn longest(&self, root: usize, path: &str) -> Option<(usize, &Node)> {
        let mut names = names(path);
        let (mut node, mut depth, mut found) = (&self.nodes[root], 0, None);
        loop {
            if !node.routes.is_empty() {
                found = Some((depth, node));
            }
            if node.children.is_empty() {
                return found;
            }
            match names.next().and_then(|name| node.children.get(&*name)) {
                Some(&child) => (node, depth) = (&self.nodes[child], depth + 1),
                None => return found,
            }
        }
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
            self.nodes.push(Node::default());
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
