//! A node's treatment of a source.

use std::collections::BTreeMap;

use serde::Serialize;
use weir_proto::admin::v1;

use super::{
    ban::Ban,
    basic::{Key, Node, UNKNOWN},
};

/// The age below which a drop counts as a present one.
const RECENT_MS: u64 = 5_000;

/// `weir explain`.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct Explained {
    pub(crate) node: Node,
    pub(crate) address: String,
    pub(crate) policy_version: u64,
    pub(crate) term: u64,
    pub(crate) limits: Vec<ExplainedLimit>,
    /// Latest first.
    pub(crate) drops: Vec<Dropped>,
    /// Age of the oldest drop that would still be listed.
    pub(crate) drops_since_ms: u64,
    pub(crate) sampled_one_in: u32,
    pub(crate) samples_lost: u64,
    /// The source's packets that pass before any limit, due to `management` in the node file.
    pub(crate) management: Vec<String>,
    /// Packets of all sources that passed without a limit, by reason.
    pub(crate) unjudged: BTreeMap<String, u64>,
    /// The reason why all its packets are dropped for a time; left out if they are not.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) offence: Option<Offence>,
    /// The bans that cover it, the narrowest first; left out if there are none.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) bans: Vec<Ban>,
    /// True if bans let the replies to the host's own connections pass; left out otherwise.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) bans_pass_replies: bool,
    /// The experiments that change packet limits; left out if there are none.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) experiments: Vec<ExplainedExperiment>,
}

/// The place of the source in an experiment.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct ExplainedExperiment {
    pub(crate) name: String,
    /// `None` if the source takes no part, or its arm is hidden.
    pub(crate) arm: Option<String>,
    /// True if the caller may not learn the arm.
    pub(crate) arm_hidden: bool,
    pub(crate) warming_up: bool,
}

impl From<v1::ExplainedExperiment> for ExplainedExperiment {
    fn from(experiment: v1::ExplainedExperiment) -> Self {
        Self {
            name: experiment.name,
            arm: experiment.arm,
            arm_hidden: experiment.is_arm_hidden,
            warming_up: experiment.is_warming_up,
        }
    }
}

/// A drop because of `drop_for` in a request limit.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct Offence {
    pub(crate) source: String,
    pub(crate) limit: String,
    pub(crate) left_ms: u64,
}

/// The effect of one limit on the source. Rates are tokens per second.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct ExplainedLimit {
    pub(crate) name: String,
    pub(crate) promise: &'static str,
    pub(crate) mode: &'static str,
    pub(crate) unit: &'static str,
    pub(crate) per: Option<Key>,
    /// True if it can apply to the source.
    pub(crate) applies: bool,
    /// The reason why it cannot apply.
    pub(crate) exempt: Option<String>,
    /// The prefix that contains the source.
    pub(crate) source: String,
    /// The rate for the key on this host, or for the whole host.
    pub(crate) rate: f64,
    pub(crate) burst: f64,
    pub(crate) unspent: Option<f64>,
    pub(crate) lease_left_ms: Option<u64>,
    /// The behaviour after the end of the lease: `floor`, `closed` or `open`.
    pub(crate) expired: Option<&'static str>,
    pub(crate) offered: Option<f64>,
    pub(crate) dropped: Option<f64>,
    pub(crate) error: Option<f64>,
    pub(crate) seconds: f64,
    /// True if the source's key has a fleet-wide budget of its own.
    pub(crate) hot: bool,
    /// The budget of the fleet.
    pub(crate) budget: f64,
    /// True if the limit drops all that it matches; left out otherwise.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) block: bool,
    /// True if it does not apply to the replies to the host's own connections; left out otherwise.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) passes_replies: bool,
    /// The demand of all sources on this host.
    pub(crate) offered_by_all: f64,
    /// The last minutes on this host, latest first.
    pub(crate) past: Vec<PastMinute>,
    /// This region's per cent of a worldwide limit, to which `budget` amounts; left out for other limits.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) portion: Option<u32>,
    /// The likely reason why it has never matched a packet on this host.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) never_matched: Option<String>,
    /// The standing of the source; left out unless the limit prefers known sources.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) known: Option<KnownSource>,
}

/// The standing of the source with a limit that prefers known sources.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct KnownSource {
    /// The IPv4 address or IPv6 /64.
    pub(crate) source: String,
    pub(crate) under_pressure: bool,
    /// `unknown`, `established`, `newcomer` or `suspended`.
    pub(crate) state: &'static str,
    /// `None` for an unknown source, like the age.
    pub(crate) allowance: Option<f64>,
    pub(crate) age_ms: Option<u64>,
}

impl From<v1::KnownSource> for KnownSource {
    fn from(known: v1::KnownSource) -> Self {
        Self {
            state: match known.allowance {
                None => "unknown",
                Some(_) if known.is_suspended => "suspended",
                Some(_) if known.is_newcomer => "newcomer",
                Some(_) => "established",
            },
            under_pressure: known.is_under_pressure,
            allowance: known.allowance,
            age_ms: known.allowance.map(|_| known.age_ms),
            source: known.source,
        }
    }
}

impl ExplainedLimit {
    pub(crate) fn is_per_destination(&self) -> bool {
        self.per.is_some_and(Key::is_destination)
    }
}

impl Dropped {
    /// Returns true if the packet passed, because its limit is in shadow mode.
    pub(crate) fn is_shadow(&self) -> bool {
        self.reason == "would_drop"
    }
}

impl Explained {
    /// Returns the limits by destination that have dropped the source in the last seconds, each with the latest
    /// of these drops. They have no rates for a source.
    pub(crate) fn drops_by_destination(&self) -> impl Iterator<Item = (&ExplainedLimit, &Dropped)> {
        let limits = self
            .limits
            .iter()
            .filter(|limit| limit.is_per_destination() && limit.mode != "shadow");
        limits.filter_map(|limit| {
            let latest = self.drops.iter().find(|drop| drop.limit == limit.name)?;
            (latest.ago_ms < RECENT_MS).then_some((limit, latest))
        })
    }
}

/// A minute of a limit on a host, all sources together. Rates are tokens per second.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct PastMinute {
    /// 0 for the current minute.
    pub(crate) minutes_ago: u32,
    pub(crate) share_least: f64,
    pub(crate) share_most: f64,
    pub(crate) offered: f64,
    pub(crate) admitted: f64,
    /// Packets by reason.
    pub(crate) dropped: BTreeMap<String, u64>,
}

/// A sampled dropped packet.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct Dropped {
    pub(crate) ago_ms: u64,
    /// Empty if the limit was removed since.
    pub(crate) limit: String,
    pub(crate) reason: String,
    /// Number of missing tokens.
    pub(crate) over: f64,
    pub(crate) unit: &'static str,
    pub(crate) passes_in_ms: Option<f64>,
    pub(crate) source: String,
    pub(crate) destination: String,
    pub(crate) protocol: u32,
    pub(crate) port: u32,
    pub(crate) bytes: u32,
    pub(crate) weight: u32,
}

impl From<v1::ExplainReply> for Explained {
    fn from(reply: v1::ExplainReply) -> Self {
        Self {
            node: Node::of(reply.node),
            address: reply.address,
            policy_version: reply.policy_version,
            term: reply.term,
            limits: reply.limits.into_iter().map(Into::into).collect(),
            drops: reply.drops.into_iter().map(Into::into).collect(),
            drops_since_ms: reply.drops_since_ms,
            sampled_one_in: reply.sampled_one_in,
            samples_lost: reply.samples_lost,
            management: reply.management,
            experiments: reply.experiments.into_iter().map(Into::into).collect(),
            bans: reply.bans.into_iter().map(Into::into).collect(),
            bans_pass_replies: reply.bans_pass_replies,
            offence: reply.offence.map(
                |v1::Offence {
                     source,
                     limit,
                     left_ms,
                 }| Offence {
                    source,
                    limit,
                    left_ms,
                },
            ),
            unjudged: reply
                .unjudged
                .into_iter()
                .map(|passed| (passed.reason, passed.packets))
                .collect(),
        }
    }
}

impl From<v1::ExplainedLimit> for ExplainedLimit {
    fn from(limit: v1::ExplainedLimit) -> Self {
        let traffic = limit.traffic.as_ref();
        Self {
            block: limit.block(),
            promise: limit.promise().name().unwrap_or(UNKNOWN),
            mode: limit.mode().name().unwrap_or(UNKNOWN),
            unit: limit.unit().name().unwrap_or(UNKNOWN),
            per: limit.per.map(Into::into),
            expired: match limit.expired() {
                v1::Expiry::Unspecified => None,
                v1::Expiry::Floor => Some("floor"),
                v1::Expiry::Closed => Some("closed"),
                v1::Expiry::Open => Some("open"),
                v1::Expiry::Keep => Some("keep"),
            },
            offered: traffic.map(|traffic| traffic.offered),
            dropped: traffic.map(|traffic| traffic.dropped),
            error: traffic.map(|traffic| traffic.error),
            applies: limit.exempt.is_empty(),
            exempt: (!limit.exempt.is_empty()).then_some(limit.exempt),
            name: limit.name,
            source: limit.source,
            rate: limit.rate,
            burst: limit.burst,
            unspent: limit.unspent,
            lease_left_ms: limit.lease_left_ms,
            seconds: limit.traffic_seconds,
            hot: limit.hot,
            passes_replies: limit.passes_replies,
            budget: limit.budget,
            portion: limit.world.map(|world| world.percent),
            offered_by_all: limit.offered_by_all,
            past: limit.past.into_iter().map(Into::into).collect(),
            never_matched: (!limit.never_matched.is_empty()).then_some(limit.never_matched),
            known: limit.known.map(Into::into),
        }
    }
}

impl From<v1::SampledDrop> for Dropped {
    fn from(dropped: v1::SampledDrop) -> Self {
        Self {
            unit: dropped.unit().name().unwrap_or(UNKNOWN),
            ago_ms: dropped.ago_ms,
            limit: dropped.limit,
            reason: dropped.reason,
            over: dropped.over,
            passes_in_ms: dropped.passes_in_ms,
            source: dropped.source,
            destination: dropped.destination,
            protocol: dropped.protocol,
            port: dropped.port,
            bytes: dropped.bytes,
            weight: dropped.weight,
        }
    }
}

impl From<v1::PastMinute> for PastMinute {
    fn from(minute: v1::PastMinute) -> Self {
        let dropped = minute.dropped.into_iter();
        Self {
            minutes_ago: minute.minutes_ago,
            share_least: minute.share_least,
            share_most: minute.share_most,
            offered: minute.offered,
            admitted: minute.admitted,
            dropped: dropped
                .map(|dropped| (dropped.reason, dropped.packets))
                .collect(),
        }
    }
}
