//! Dependencies between modules, and their circles.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    fmt,
};

/// The use of one module by another.
#[derive(Clone, Copy, Debug)]
pub(super) struct Edge<'a> {
    pub from: &'a str,
    pub to: &'a str,
    /// A file of the first module that names the second.
    pub file: &'a str,
}

/// Edges of which each begins at the end of the previous one, and the first at the end of the last.
pub(super) struct Circle<'a>(Vec<Edge<'a>>);

impl fmt::Display for Circle<'_> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let describe = |Edge { from, to, file }: &Edge<'_>| format!("{from} uses {to} in {file}");
        formatter.write_str(&Vec::from_iter(self.0.iter().map(describe)).join(", "))
    }
}

/// Edges by the modules at their beginning and end. None leads from a module to itself.
pub(super) struct Graph<'a>(BTreeMap<(&'a str, &'a str), Edge<'a>>);

impl<'a> Graph<'a> {
    /// Keeps the first edge from each module to each other one.
    pub(super) fn new(edges: impl Iterator<Item = Edge<'a>>) -> Self {
        let mut by_modules = BTreeMap::new();
        for edge in edges.filter(|edge| edge.from != edge.to) {
            by_modules.entry((edge.from, edge.to)).or_insert(edge);
        }
        Self(by_modules)
    }

    /// Returns circles that share no edge, shortest first. The remaining edges form no circle.
    ///
    /// One wrong import can close thousands of circles, and the shortest of them shows it best.
    pub(super) fn circles(mut self) -> Vec<Circle<'a>> {
        let mut circles = Vec::new();
        while let Some(circle) = self.shortest_circle() {
            for edge in &circle.0 {
                self.0.remove(&(edge.from, edge.to));
            }
            circles.push(circle);
        }
        circles
    }

    fn shortest_circle(&self) -> Option<Circle<'a>> {
        BTreeSet::from_iter(self.0.values().map(|edge| edge.from))
            .into_iter()
            .filter_map(|module| self.shortest_circle_through(module))
            .min_by_key(|circle| circle.0.len())
    }

    /// Searches breadth first for a way back to `start`.
    fn shortest_circle_through(&self, start: &'a str) -> Option<Circle<'a>> {
        let mut reached = BTreeSet::new();
        let mut queue = VecDeque::from([(start, Vec::new())]);
        while let Some((module, way)) = queue.pop_front() {
            for edge in self.0.values().filter(|edge| edge.from == module) {
                let way = [&way[..], &[*edge]].concat();
                if edge.to == start {
                    return Some(Circle(way));
                }
                if reached.insert(edge.to) {
                    queue.push_back((edge.to, way));
                }
            }
        }
        None
    }
}
