//! Cost of each feature. Weir's own program, attached by `weir-node`, runs repeatedly on one frame. The
//! figures include no driver, the cache is warm, and packets that pass can be measured too.

use std::path::Path;

use anyhow::Result;
use serde::{Deserialize, Serialize};

use crate::{
    frame::Family,
    laboratory::{
        Laboratory,
        Verdict::{self, Drop, Pass},
    },
    row::{Conditions, Method, median, rounded},
    variant::{Bucket, Variant, Weir},
};

/// Result for one program with one frame.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct FeatureRow {
    pub feature: String,
    pub verdict: Verdict,
    /// Median over all rounds.
    pub ns_per_packet: f64,
    /// Median without the cost of the empty program with the same verdict.
    pub above_empty_ns: f64,
    /// Instructions that a packet executes in Weir.
    #[serde(default)]
    pub instructions: Option<f64>,
}

/// The most instructions that a packet may execute, by feature. They leave up to a tenth for other versions of the compiler.
const MAX_INSTRUCTIONS: [(&str, f64); 9] = [
    ("weir: no limit", 140.0),
    ("weir: aggregate, passes", 255.0),
    ("weir: aggregate, drops", 260.0),
    ("weir: keyed, passes", 295.0),
    ("weir: keyed, drops", 285.0),
    ("weir: keyed + aggregate, passes", 390.0),
    ("weir: keyed + aggregate drops", 435.0),
    ("weir: … + 30 other rules", 325.0),
    ("weir: … + source list", 515.0),
];

/// Describes each feature that executes too many instructions, or was not counted.
pub(crate) fn misses(rows: &[FeatureRow]) -> impl Iterator<Item = String> {
    MAX_INSTRUCTIONS.into_iter().filter_map(|(feature, most)| {
        match rows
            .iter()
            .find(|row| row.feature == feature)
            .and_then(|row| row.instructions)
        {
            Some(count) if count <= most => None,
            Some(count) => Some(format!("{feature}: {count} instructions, at most {most}")),
            None => Some(format!("{feature}: the instructions were not counted")),
        }
    })
}

/// Measures every feature.
pub(crate) fn measure(laboratory: &Laboratory, weir_node: &Path) -> Result<Vec<FeatureRow>> {
    let conditions = Conditions {
        keys: 1,
        method: Method::TestRun,
        family: Family::V4.version(),
        cold: false,
    };
    let features = features(weir_node);
    let subjects = features
        .iter()
        .map(|(_, verdict, variant)| laboratory.set_up(variant, Family::V4, 1, *verdict));
    let mut subjects = subjects.collect::<Result<Vec<_>>>()?;
    let counts = subjects
        .iter()
        .zip(&features)
        .map(|(subject, (.., variant))| subject.instructions(variant));
    let counts = counts.collect::<Result<Vec<_>>>()?;
    let mut subjects: Vec<_> = subjects.iter_mut().collect();
    let mut costs = vec![Vec::new(); subjects.len()];
    for _ in 0..laboratory.rounds {
        for (costs, sample) in costs
            .iter_mut()
            .zip(laboratory.sample(&mut subjects, conditions)?)
        {
            costs.push(sample.ns_per_packet);
        }
    }
    let costs: Vec<f64> = costs.into_iter().map(median).collect();
    let rows = features.iter().zip(&costs).zip(counts);
    let rows = rows.map(|(((feature, verdict, _), cost), instructions)| FeatureRow {
        instructions,
        feature: (*feature).to_owned(),
        verdict: *verdict,
        ns_per_packet: rounded(*cost),
        // The empty programs come first.
        above_empty_ns: rounded(cost - costs[usize::from(*verdict == Pass)]),
    });
    Ok(rows.collect())
}

/// Returns the features with their verdicts and variants.
fn features(weir_node: &Path) -> Vec<(&'static str, Verdict, Variant)> {
    let (narrow, wide) = (Some(Bucket::Narrow), Some(Bucket::Wide));
    let weir = |weir: Weir| Variant::Weir(weir, weir_node.to_owned());
    let limits = |keyed, aggregate| {
        weir(Weir {
            keyed,
            aggregate,
            ..Weir::NOTHING
        })
    };
    let whole_with = |change: fn(&mut Weir)| {
        let mut whole = Weir::WHOLE;
        change(&mut whole);
        weir(whole)
    };
    vec![
        ("empty, drops", Drop, Variant::BareDrop),
        ("empty, passes", Pass, Variant::BarePass),
        ("header read, drops", Drop, Variant::TouchingDrop),
        ("XDP, one bucket", Drop, Variant::XdpAggregate),
        ("XDP, LRU hash", Drop, Variant::XdpLru),
        ("XDP, hash", Drop, Variant::XdpHash),
        ("weir: no limit", Pass, limits(None, None)),
        ("weir: aggregate, passes", Pass, limits(None, wide)),
        ("weir: aggregate, drops", Drop, limits(None, narrow)),
        ("weir: keyed, passes", Pass, limits(wide, None)),
        ("weir: keyed, drops", Drop, limits(narrow, None)),
        ("weir: keyed + aggregate, passes", Pass, limits(wide, wide)),
        ("weir: keyed drops + aggregate", Drop, weir(Weir::WHOLE)),
        (
            "weir: keyed drops at 100/s + aggregate",
            Drop,
            weir(Weir::WHOLE_TICKING),
        ),
        (
            "weir: keyed + aggregate drops",
            Drop,
            weir(Weir::WHOLE_AGGREGATE_DROPS),
        ),
        (
            "weir: … + source list",
            Drop,
            whole_with(|weir| weir.source_list = true),
        ),
        (
            "weir: … + 6 other rules",
            Drop,
            whole_with(|weir| weir.other_rules = 6),
        ),
        (
            "weir: … + 30 other rules",
            Drop,
            whole_with(|weir| weir.other_rules = 30),
        ),
        (
            "weir: … in shadow mode",
            Pass,
            whole_with(|weir| weir.shadow = true),
        ),
    ]
}
