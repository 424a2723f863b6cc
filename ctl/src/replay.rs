//! Replay of recorded demand through the limits of another file.
//!
//! Records contain rates of whole seconds, so shorter bursts are invisible. A fleet is replayed as
//! one bucket with the whole budget, which real fleets approach; losses from its division into
//! shares are ignored.

mod bucket;
mod record;

use serde::Serialize;
use weir_model::{Limit, Policy, policy::Promise};

use self::bucket::{Bucket, SecondResult};
pub(crate) use self::record::{NodeRecord, Record, SourceRecord};

/// Number of seconds for which a source's rate is assumed to continue.
const SOURCE_SECONDS: usize = 60;

/// The result of a replay.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct Outcome {
    /// Length of the record in seconds.
    pub(crate) seconds: usize,
    /// The hosts in the record.
    pub(crate) nodes: Vec<String>,
    /// Members of the fleet whose demand is missing.
    pub(crate) missing: Vec<String>,
    pub(crate) limits: Vec<LimitOutcome>,
    /// Heavy sources that keyed limits would have limited.
    pub(crate) sources: Vec<SourceOutcome>,
}

/// The result for one limit. Rates are tokens per second.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct LimitOutcome {
    pub(crate) limit: String,
    pub(crate) unit: &'static str,
    /// For each key if the limit is keyed.
    pub(crate) rate: f64,
    /// The reason why there are no results.
    pub(crate) unknown: Option<&'static str>,
    pub(crate) offered: f64,
    /// The demand in the busiest second.
    pub(crate) offered_most: f64,
    pub(crate) admitted: f64,
    pub(crate) dropped: f64,
    /// Number of seconds with drops.
    pub(crate) limited_seconds: usize,
    /// True if the limit would only have counted, in mode `shadow`.
    pub(crate) shadow: bool,
}

/// A source that a keyed limit would limit at its current rate.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct SourceOutcome {
    pub(crate) limit: String,
    pub(crate) unit: &'static str,
    pub(crate) source: String,
    /// True if `source` is a destination, since the limit counts by them.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_destination: bool,
    pub(crate) offered: f64,
    pub(crate) dropped: f64,
}

/// Replays a record. `changed` lists limits that match other traffic than at the time of the
/// record.
pub(crate) fn replay(policy: &Policy, record: &Record, changed: &[String]) -> Outcome {
    let limits = policy.limits.iter();
    let sources = policy
        .limits
        .iter()
        .filter(|limit| !changed.contains(&limit.name))
        .flat_map(|limit| limited_sources(limit, record));
    Outcome {
        seconds: record.seconds(),
        nodes: record.nodes.iter().map(|node| node.node.clone()).collect(),
        missing: record.missing.clone(),
        limits: limits
            .map(|limit| outcome(limit, record, changed.contains(&limit.name)))
            .collect(),
        sources: sources.collect(),
    }
}

fn outcome(limit: &Limit, record: &Record, is_changed: bool) -> LimitOutcome {
    let unit = limit.cost.name();
    let row = LimitOutcome {
        limit: limit.name.clone(),
        unit,
        rate: limit.scale.tokens_per_second(limit.budget.rate),
        unknown: None,
        offered: 0.0,
        offered_most: 0.0,
        admitted: 0.0,
        dropped: 0.0,
        limited_seconds: 0,
        shadow: limit.mode == weir_model::policy::Mode::Shadow,
    };
    let unknown = |why| LimitOutcome {
        unknown: Some(why),
        ..row.clone()
    };
    let demands = record.demands(&limit.name, unit);
    if is_changed {
        return unknown("it matches other traffic than at the time of the record");
    }
    if demands.is_empty() {
        return unknown("no demand was recorded for it");
    }
    if limit.per.is_some() {
        return unknown("demand is not recorded for each key: see the sources below");
    }
    let served: Vec<Vec<SecondResult>> = match limit.promise {
        // Each host has its own bucket.
        Promise::Local => demands.iter().map(|demand| serve(limit, demand)).collect(),
        _ => vec![serve(limit, &record::sum(&demands))],
    };
    let seconds = served.iter().map(Vec::len).max().unwrap_or(0);
    let all = || served.iter().flatten();
    let mean = |of: fn(&SecondResult) -> f64| all().map(of).sum::<f64>() / seconds.max(1) as f64;
    let total = record::sum(&demands);
    LimitOutcome {
        offered: mean(|second| second.offered),
        offered_most: total.iter().copied().fold(0.0, f64::max),
        admitted: mean(|second| second.admitted),
        dropped: mean(SecondResult::dropped),
        limited_seconds: (0..seconds)
            .filter(|second| {
                let at = |host: &Vec<SecondResult>| {
                    host.get(*second).is_some_and(SecondResult::is_limited)
                };
                served.iter().any(at)
            })
            .count(),
        ..row
    }
}

fn serve(limit: &Limit, demand: &[f64]) -> Vec<SecondResult> {
    let mut bucket = Bucket::new(limit.budget, limit.scale);
    demand
        .iter()
        .map(|offered| bucket.second(*offered))
        .collect()
}

fn limited_sources(limit: &Limit, record: &Record) -> Vec<SourceOutcome> {
    if limit.per.is_none() {
        return Vec::new();
    }
    let unit = limit.cost.name();
    let sources = record.sources.iter();
    let sources = sources.filter(|source| source.limit == limit.name && source.unit == unit);
    let outcome = |source: &SourceRecord| {
        let mut bucket = Bucket::new(limit.budget, limit.scale);
        let served: Vec<SecondResult> = (0..SOURCE_SECONDS)
            .map(|_| bucket.second(source.offered))
            .collect();
        let dropped = served.iter().map(SecondResult::dropped).sum::<f64>() / served.len() as f64;
        SourceOutcome {
            limit: limit.name.clone(),
            unit,
            source: source.source.clone(),
            is_destination: limit.is_per_destination(),
            offered: source.offered,
            dropped,
        }
    };
    let outcomes = sources.map(outcome);
    outcomes.filter(|source| source.dropped > 0.0).collect()
}

#[cfg(test)]
mod tests;
