//! Limits, summed over the fleet, and their heaviest sources.

use serde::Serialize;
use weir_proto::admin::v1;
use weir_traffic::outcome::dropped_elsewhere;

use super::basic::{Key, Node, UNKNOWN};

/// `weir limits`.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct Limits {
    pub(crate) limits: Vec<Limit>,
    /// The node whose sources are in `top`, if requested.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) top_of: Option<Node>,
}

#[derive(Clone, Debug, Serialize)]
pub(crate) struct Limit {
    pub(crate) name: String,
    pub(crate) promise: &'static str,
    pub(crate) mode: &'static str,
    pub(crate) unit: &'static str,
    /// Set for a keyed limit; `rate` and `burst` are then for each key.
    pub(crate) per: Option<Key>,
    pub(crate) rate: f64,
    pub(crate) burst: f64,
    /// True if the limit drops all that it matches; left out otherwise.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) block: bool,
    pub(crate) offered: f64,
    pub(crate) admitted: f64,
    pub(crate) dropped: f64,
    /// The rest of `offered`, which other limits have dropped.
    pub(crate) dropped_elsewhere: f64,
    pub(crate) nodes: u32,
    /// The likely reason why it has never matched a packet on the answering node.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) never_matched: Option<String>,
    #[serde(flatten)]
    pub(crate) top: Option<Top>,
}

/// The heaviest sources of a limit.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct Top {
    pub(crate) top: Vec<HeavySource>,
    /// Length of the sampling period in seconds.
    pub(crate) top_seconds: f64,
    /// True if the limit's sources are not tracked, because others have more traffic.
    pub(crate) top_left_out: bool,
    /// Absent if the daemon has not reported it.
    #[serde(flatten)]
    pub(crate) breakdown: Option<Breakdown>,
}

/// The traffic of a limit beside its heaviest sources, in tokens per second.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct Breakdown {
    /// Networks whose traffic no longer prefix explains. Their numbers include the entries that lie in them.
    #[serde(rename = "top_networks")]
    pub(crate) networks: Vec<HeavySource>,
    #[serde(rename = "top_unlisted")]
    pub(crate) unlisted: Unlisted,
    /// All traffic of the limit on the answering node.
    #[serde(rename = "top_offered")]
    pub(crate) offered: f64,
}

/// The traffic outside all listed sources and networks, with the bounds of a [`HeavySource`].
#[derive(Clone, Copy, Debug, Serialize)]
pub(crate) struct Unlisted {
    pub(crate) offered: f64,
    pub(crate) dropped: f64,
    pub(crate) error: f64,
}

/// Estimates, in tokens per second.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct HeavySource {
    /// A prefix.
    pub(crate) source: String,
    /// The rate of arrival; never too small.
    pub(crate) offered: f64,
    /// The rate of drops, or of those that a limit in shadow mode would make; never too large.
    pub(crate) dropped: f64,
    /// Maximum error of both rates.
    pub(crate) error: f64,
    /// The node's lease for a hot key.
    pub(crate) leased: Option<f64>,
}

impl From<v1::HeavySource> for HeavySource {
    fn from(source: v1::HeavySource) -> Self {
        Self {
            source: source.source,
            offered: source.offered,
            dropped: source.dropped,
            error: source.error,
            leased: source.leased,
        }
    }
}

impl Limits {
    /// Converts the reply. `has_top` is true if sources were requested.
    pub(crate) fn of(reply: v1::LimitsReply, has_top: bool) -> Self {
        let limits = reply.limits.into_iter();
        Self {
            limits: limits.map(|row| Self::row(row, has_top)).collect(),
            top_of: has_top.then(|| Node::of(reply.node)),
        }
    }

    pub(super) fn row(row: v1::LimitRow, has_top: bool) -> Limit {
        Limit {
            block: row.block(),
            promise: row.promise().name().unwrap_or(UNKNOWN),
            mode: row.mode().name().unwrap_or(UNKNOWN),
            unit: row.unit().name().unwrap_or(UNKNOWN),
            per: row.per.map(Into::into),
            name: row.name,
            rate: row.rate,
            burst: row.burst,
            offered: row.offered,
            admitted: row.admitted,
            dropped: row.dropped,
            dropped_elsewhere: dropped_elsewhere(row.offered, row.admitted, row.dropped),
            nodes: row.nodes,
            never_matched: (!row.never_matched.is_empty()).then_some(row.never_matched),
            top: has_top.then(|| Top {
                top: row.top.into_iter().map(Into::into).collect(),
                top_seconds: row.top_seconds,
                top_left_out: row.top_left_out,
                breakdown: row.top_unlisted.map(|unlisted| Breakdown {
                    networks: row.top_networks.into_iter().map(Into::into).collect(),
                    unlisted: Unlisted {
                        offered: unlisted.offered,
                        dropped: unlisted.dropped,
                        error: unlisted.error,
                    },
                    offered: row.top_offered,
                }),
            }),
        }
    }
}
