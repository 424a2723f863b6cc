//! A set of paths into JSON documents, as a tree.

/// The step of a path that stands for each element of an array. No key in a requests file has brackets.
pub(super) const ELEMENTS: &str = "[]";

/// The position of a node in its tree.
pub(super) type NodeId = usize;

/// The meaning of the value at the end of a path.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Leaf {
    Number(Role),
    Text,
}

/// The part of a cost that a number states.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Role {
    /// The tokens of the prompt.
    Input,
    /// The tokens of all output so far.
    Output,
    /// Both. Some servers send it with each event, and leave the output out of it until the end.
    Total,
    /// A number that needs no other.
    Sufficient,
    /// Further tokens, which cover neither.
    Extra,
}

impl Role {
    pub(super) const fn covers_input(self) -> bool {
        matches!(self, Self::Input | Self::Total | Self::Sufficient)
    }

    pub(super) const fn covers_output(self) -> bool {
        matches!(self, Self::Output | Self::Total | Self::Sufficient)
    }
}

#[derive(Default)]
pub(super) struct Node {
    members: Vec<(Box<str>, NodeId)>,
    pub(super) elements: Option<NodeId>,
    pub(super) leaf: Option<Leaf>,
    /// True for a leaf inside an array, which one document can have many times.
    pub(super) is_repeated: bool,
}

impl Node {
    pub(super) fn member(&self, key: &[u8]) -> Option<NodeId> {
        let found = self.members.iter().find(|(own, _)| own.as_bytes() == key);
        found.map(|&(_, id)| id)
    }
}

pub(super) struct Paths {
    nodes: Vec<Node>,
    longest_key_bytes: usize,
}

impl Paths {
    /// The node of a whole document.
    pub(super) const ROOT: NodeId = 0;

    pub(super) fn new() -> Self {
        Self {
            nodes: vec![Node::default()],
            longest_key_bytes: 0,
        }
    }

    /// Adds a path such as `choices.[].text`, and returns its last node.
    pub(super) fn insert(&mut self, path: &str, leaf: Leaf) -> NodeId {
        let id = path
            .split('.')
            .fold(Self::ROOT, |parent, step| self.child(parent, step));
        self.nodes[id].leaf = Some(leaf);
        self.nodes[id].is_repeated = path.contains(ELEMENTS);
        id
    }

    pub(super) fn node(&self, id: NodeId) -> &Node {
        &self.nodes[id]
    }

    pub(super) const fn longest_key_bytes(&self) -> usize {
        self.longest_key_bytes
    }

    /// Returns the node after a step, and adds it if it is new.
    fn child(&mut self, parent: NodeId, step: &str) -> NodeId {
        let new = self.nodes.len();
        let parent = &mut self.nodes[parent];
        let id = if step == ELEMENTS {
            *parent.elements.get_or_insert(new)
        } else {
            parent.member(step.as_bytes()).unwrap_or_else(|| {
                parent.members.push((step.into(), new));
                new
            })
        };
        if id == new {
            self.nodes.push(Node::default());
            self.longest_key_bytes = self.longest_key_bytes.max(step.len());
        }
        id
    }
}
