//! The paths of all routes as a tree of segments, without regard to letter case.

use alloc::{collections::BTreeMap, vec, vec::Vec};

use weir_model::requests::Route;

use crate::{
    edges::{Edges, Label},
    hosts::{Hosts, MatchedHosts},
    path::{fold_case, name_of, names},
    short_list::ShortList,
};

const ROOT: usize = 0;

/// An index of routes by path and host.
///
/// A look-up visits at most one node for each arrangement of literal and variable segments, whatever the
/// number of routes. The language bounds these arrangements.
#[derive(Clone, Debug)]
pub(super) struct Tree {
    pub(super) hosts: Hosts,
    nodes: Vec<Node>,
    edges: Edges,
}

#[derive(Clone, Debug, Default)]
struct Node {
    has_literal_children: bool,
    variable_child: Option<usize>,
    has_exact_routes: bool,
    for_every_host: Routes,
    by_host: BTreeMap<usize, Routes>,
}

/// The routes of one path and host. In each list, those for all methods are the last.
#[derive(Clone, Debug, Default)]
struct Routes {
    exact: Vec<usize>,
    prefix: Vec<usize>,
}

/// The routes of one rank that match a request.
#[derive(Clone, Copy, Default)]
pub(super) struct Group<'t> {
    /// Their positions. They have the same path, apart from letter case and the names of variables.
    pub(super) routes: &'t [usize],
    /// A number that is higher for a more specific `host`, and 0 for none.
    pub(super) host_rank: usize,
}

/// The groups that match a request, from the worst to the best.
#[derive(Default)]
pub(super) struct Groups<'t>(ShortList<Group<'t>>);

impl<'t> Groups<'t> {
    pub(super) fn best_first(&self) -> impl Iterator<Item = Group<'t>> + Clone {
        (0..self.0.len()).rev().map(|at| self.0[at])
    }
}

/// A path as one kind of server reads it.
#[derive(Clone, Copy)]
pub(super) struct Reading<'a> {
    pub(super) path: &'a str,
    /// True if segments follow that match nothing.
    pub(super) is_cut: bool,
}

impl<'a> Reading<'a> {
    pub(super) const fn whole(path: &'a str) -> Self {
        Self {
            path,
            is_cut: false,
        }
    }
}

impl Tree {
    pub(super) fn new(routes: &[Route]) -> Self {
        let literals = routes.iter().flat_map(Route::segments).flatten();
        let mut tree = Self {
            hosts: Hosts::default(),
            nodes: vec![Node::default()],
            edges: Edges::with_capacity(literals.count()),
        };
        let mut routes = Vec::from_iter(routes.iter().enumerate());
        routes.sort_by_key(|(_, route)| route.methods.is_empty());
        for (index, route) in routes {
            let node = route
                .segments()
                .fold(ROOT, |node, segment| tree.child(node, segment));
            let node = &mut tree.nodes[node];
            node.has_exact_routes |= route.is_exact;
            if route.hosts.is_empty() {
                node.for_every_host.push(index, route);
            }
            for host in &route.hosts {
                node.by_host
                    .entry(tree.hosts.insert(host))
                    .or_default()
                    .push(index, route);
            }
        }
        tree
    }

    fn child(&mut self, parent: usize, segment: Option<&str>) -> usize {
        let next = self.nodes.len();
        let node = &mut self.nodes[parent];
        let child = match segment.map(name_of) {
            Some(name) => {
                node.has_literal_children = true;
                self.edges
                    .child_or_insert(parent, Label::new(&fold_case(&name)), next)
            }
            None => *node.variable_child.get_or_insert(next),
        };
        if child == next {
            self.nodes.push(Node::default());
        }
        child
    }

    /// Returns the routes that match in any letter case, in groups of equal rank. More segments come first,
    /// then the first literal segment, then the better host, then `exact`.
    pub(super) fn matching(&self, hosts: &MatchedHosts, reading: Reading<'_>) -> Groups<'_> {
        // Both lists grow from the worst to the best. Each round visits the nodes of one depth.
        let mut groups = Groups::default();
        let mut reached = ShortList::default();
        reached.push(ROOT);
        let mut round = 0..1;
        let mut names = names(reading.path);
        while !round.is_empty() {
            let is_needed = round
                .clone()
                .any(|at| self.nodes[reached[at]].needs_next_name());
            let name = if is_needed { names.next() } else { None };
            let folded = name.as_deref().map(fold_case);
            let label = folded.as_deref().map(Label::new);
            for at in round.clone() {
                let parent = reached[at];
                let node = &self.nodes[parent];
                node.add_groups(hosts, label.is_none() && !reading.is_cut, &mut groups);
                let Some(label) = label else { continue };
                if let Some(child) = node.variable_child {
                    reached.push(child);
                }
                if let Some(child) = self.edges.child(parent, label) {
                    reached.push(child);
                }
            }
            round = round.end..reached.len();
        }
        groups
    }
}

impl Node {
    const fn needs_next_name(&self) -> bool {
        self.has_literal_children || self.variable_child.is_some() || self.has_exact_routes
    }

    fn add_groups<'t>(&'t self, hosts: &MatchedHosts, is_end: bool, groups: &mut Groups<'t>) {
        self.for_every_host.add_groups(0, is_end, groups);
        if self.by_host.is_empty() {
            return;
        }
        for (host_rank, host) in (1..).zip(hosts.best_first().rev()) {
            if let Some(routes) = self.by_host.get(host) {
                routes.add_groups(host_rank, is_end, groups);
            }
        }
    }
}

impl Routes {
    fn push(&mut self, index: usize, route: &Route) {
        if route.is_exact {
            self.exact.push(index);
        } else {
            self.prefix.push(index);
        }
    }

    fn add_groups<'t>(&'t self, host_rank: usize, is_end: bool, groups: &mut Groups<'t>) {
        let mut add = |routes| groups.0.push(Group { routes, host_rank });
        if !self.prefix.is_empty() {
            add(&self.prefix);
        }
        if is_end && !self.exact.is_empty() {
            add(&self.exact);
        }
    }
}
