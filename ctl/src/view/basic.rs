//! Parts of several replies.

use std::fmt;

use serde::Serialize;
use weir_proto::admin::v1;

/// Placeholder for values of newer daemons.
pub(crate) const UNKNOWN: &str = "unknown";

/// A host.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct Node {
    /// Its UUID.
    pub(crate) node: String,
    pub(crate) name: String,
    pub(crate) address: String,
}

impl Node {
    pub(crate) fn of(node: Option<v1::Node>) -> Self {
        let node = node.unwrap_or_default();
        Self {
            node: node
                .node_id()
                .map_or_else(|_| String::from("?"), |id| id.to_string()),
            name: node.name,
            address: node.address,
        }
    }
}

/// The keys of a keyed limit: prefixes of these lengths.
#[derive(Clone, Copy, Debug, Serialize)]
#[serde(untagged)]
pub(crate) enum Key {
    Source {
        source_v4: u32,
        source_v6: u32,
    },
    Destination {
        destination_v4: u32,
        destination_v6: u32,
    },
}

impl Key {
    pub(crate) const fn is_destination(self) -> bool {
        matches!(self, Self::Destination { .. })
    }
}

impl From<v1::Key> for Key {
    fn from(key: v1::Key) -> Self {
        match key.destination_v4 {
            0 => Self::Source {
                source_v4: key.source_v4,
                source_v6: key.source_v6,
            },
            destination_v4 => Self::Destination {
                destination_v4,
                destination_v6: key.destination_v6,
            },
        }
    }
}

impl fmt::Display for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Source {
                source_v4,
                source_v6,
            } => write!(f, "v4/{source_v4} v6/{source_v6}"),
            Self::Destination {
                destination_v4,
                destination_v6,
            } => write!(f, "to v4/{destination_v4} v6/{destination_v6}"),
        }
    }
}
