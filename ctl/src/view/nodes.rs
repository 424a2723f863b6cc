//! Every node's share of the limits.

use serde::Serialize;
use weir_proto::admin::v1;
use weir_traffic::outcome::dropped_elsewhere;

use super::basic::{Key, Node, UNKNOWN};

/// `weir nodes`.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct Nodes {
    pub(crate) nodes: Vec<NodeLimits>,
}

#[derive(Clone, Debug, Serialize)]
pub(crate) struct NodeLimits {
    #[serde(flatten)]
    pub(crate) node: Node,
    pub(crate) live: bool,
    pub(crate) is_leader: bool,
    /// The version of its daemon; left out if that does not run.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) version: Option<String>,
    /// The commit of its daemon; left out also if that reports none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) commit: Option<String>,
    pub(crate) limits: Vec<NodeLimit>,
}

/// A node's share of a limit. Rates are in tokens per second; `unit` defines the token.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct NodeLimit {
    pub(crate) limit: String,
    pub(crate) unit: &'static str,
    /// Set for a keyed limit; `rate`, `share` and `floor` are then for each key.
    pub(crate) per: Option<Key>,
    /// The fleet's budget.
    pub(crate) rate: f64,
    /// True if the limit drops all that it matches; left out otherwise.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) block: bool,
    /// The rate that this node may admit now.
    pub(crate) share: f64,
    pub(crate) floor: f64,
    pub(crate) offered: f64,
    pub(crate) admitted: f64,
    pub(crate) dropped: f64,
    /// The rest of `offered`, which other limits have dropped.
    pub(crate) dropped_elsewhere: f64,
    pub(crate) lease_left_ms: Option<u64>,
    pub(crate) on_floor: bool,
}

impl From<v1::NodesReply> for Nodes {
    fn from(reply: v1::NodesReply) -> Self {
        let node = |row: v1::NodeRow| {
            let node = Node::of(row.node);
            let reported = reply.daemon_versions.get(&node.node);
            let mut parts = reported
                .into_iter()
                .flat_map(|version| version.splitn(2, '+'));
            NodeLimits {
                version: parts.next().map(str::to_owned),
                commit: parts.next().map(str::to_owned),
                node,
                live: row.live,
                is_leader: row.is_leader,
                limits: row.limits.into_iter().map(Into::into).collect(),
            }
        };
        Self {
            nodes: reply.nodes.into_iter().map(node).collect(),
        }
    }
}

impl From<v1::NodeLimit> for NodeLimit {
    fn from(row: v1::NodeLimit) -> Self {
        Self {
            block: row.block(),
            unit: row.unit().name().unwrap_or(UNKNOWN),
            per: row.per.map(Into::into),
            limit: row.limit,
            rate: row.rate,
            share: row.share,
            floor: row.floor,
            offered: row.offered,
            admitted: row.admitted,
            dropped: row.dropped,
            dropped_elsewhere: dropped_elsewhere(row.offered, row.admitted, row.dropped),
            lease_left_ms: row.lease_left_ms,
            on_floor: row.on_floor,
        }
    }
}
