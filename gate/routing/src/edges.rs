//! The literal edges of the tree of paths, in a hash table.

use alloc::{boxed::Box, vec, vec::Vec};

/// 2⁶⁴ divided by the golden ratio, which spreads similar names.
const MULTIPLIER: u64 = 0x9e37_79b9_7f4a_7c15;

/// A map from a node and a name to a child. Only the file adds entries, so the hash needs no secret.
#[derive(Clone, Debug)]
pub(super) struct Edges {
    /// Their number is a power of two.
    buckets: Vec<Vec<Edge>>,
}

#[derive(Clone, Debug)]
struct Edge {
    parent: usize,
    name: Box<[u8]>,
    child: usize,
}

/// A name with its hash, which is computed once for all nodes.
#[derive(Clone, Copy)]
pub(super) struct Label<'a> {
    name: &'a [u8],
    hash: u64,
}

impl<'a> Label<'a> {
    pub(super) fn new(name: &'a [u8]) -> Self {
        let hash = name.iter().fold(0, |hash, &byte| mix(hash, byte.into()));
        Self { name, hash }
    }
}

impl Edges {
    pub(super) fn with_capacity(edges: usize) -> Self {
        Self {
            buckets: vec![Vec::new(); edges.next_power_of_two()],
        }
    }

    pub(super) fn child(&self, parent: usize, label: Label<'_>) -> Option<usize> {
        let mut edges = self.buckets[self.bucket(parent, label)].iter();
        let edge = edges.find(|edge| edge.parent == parent && *edge.name == *label.name)?;
        Some(edge.child)
    }

    /// Returns the child with this label. If there is none, `child` becomes it.
    pub(super) fn child_or_insert(
        &mut self,
        parent: usize,
        label: Label<'_>,
        child: usize,
    ) -> usize {
        self.child(parent, label).unwrap_or_else(|| {
            let bucket = self.bucket(parent, label);
            self.buckets[bucket].reserve_exact(1);
            self.buckets[bucket].push(Edge {
                parent,
                name: label.name.into(),
                child,
            });
            child
        })
    }

    fn bucket(&self, parent: usize, label: Label<'_>) -> usize {
        mix(label.hash, parent as u64) as usize & (self.buckets.len() - 1)
    }
}

const fn mix(hash: u64, word: u64) -> u64 {
    (hash ^ word).wrapping_mul(MULTIPLIER).rotate_left(26)
}
