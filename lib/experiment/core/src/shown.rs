//! The metrics that neither decide nor guard.

use alloc::vec::Vec;

use libm::expm1;
use weir_model::experiment::{Experiment, Metric};

use crate::{
    comparison::{self, Comparison, Fraction},
    report::{Effect, Measure, Row},
    rows::Sums,
    statistics::{
        corrections::{benjamini_hochberg, holm},
        distribution::{Z_95, student_p},
    },
    tally::Tally,
    track::FREEDOM,
};

/// The share of false findings among the rows that stand out in any arm, and of false warnings about a warm-up.
const LEVEL: f64 = 0.05;

/// Returns the rows of an arm's further metrics. Shares of traffic that are zero in both arms are left out.
pub(crate) fn rows(
    experiment: &Experiment,
    tally: &Tally,
    sums: &Sums,
    arm: usize,
    shares: &[f64],
) -> Vec<Row> {
    let is_judged = |metric| {
        experiment.decide.metric == metric
            || experiment.guards.iter().any(|guard| guard.metric == metric)
    };
    let further = ratios(experiment, tally, arm, shares)
        .filter(|(metric, found)| !is_judged(*metric) && found.values != [0.0; 2])
        .map(|(metric, found)| (Row::of(metric, experiment), Some(found)));
    let own = (0..experiment.metrics.len())
        .filter(|&position| !is_judged(Metric::Own(position)))
        .map(|position| {
            (
                Row::of(Metric::Own(position), experiment),
                comparison::own(experiment, sums, position, arm, shares),
            )
        });
    let others = [
        (Measure::LatencyP50, comparison::latency(tally, arm, 0.5)),
        (Measure::LatencyP99, comparison::latency(tally, arm, 0.99)),
        (Measure::Volume, comparison::volume(tally, arm, shares)),
    ];
    let others =
        (others.into_iter()).filter_map(|(metric, found)| Some((Row::shown(metric), Some(found?))));
    let all: Vec<_> = own.chain(further).chain(others).collect();
    let p_values: Vec<_> = all
        .iter()
        .map(|(_, found)| found.as_ref().and_then(p_value).unwrap_or(1.0))
        .collect();
    let rows = all.into_iter().zip(benjamini_hochberg(&p_values));
    rows.map(|((row, found), p_value)| Row {
        values: found.map(|found| found.values),
        effect: found.and_then(|found| effect(&row.metric, found)),
        is_clear: p_value < LEVEL / (shares.len() - 1) as f64,
        ..row
    })
    .collect()
}

/// Returns false if any share of any arm differs from the first arm's; `None` with too few counts.
pub(crate) fn are_alike(experiment: &Experiment, tally: &Tally, shares: &[f64]) -> Option<bool> {
    let all = (1..tally.arms()).flat_map(|arm| ratios(experiment, tally, arm, shares));
    let p_values: Vec<_> = all.filter_map(|(_, found)| p_value(&found)).collect();
    let smallest = holm(&p_values).into_iter().reduce(f64::min)?;
    Some(smallest >= LEVEL)
}

fn ratios(
    experiment: &Experiment,
    tally: &Tally,
    arm: usize,
    shares: &[f64],
) -> impl Iterator<Item = (Metric, Comparison)> {
    Metric::BUILT_IN.into_iter().filter_map(move |(_, metric)| {
        let found = Fraction::of(metric, experiment, tally)?.compare(tally, None, arm, shares)?;
        Some((metric, found))
    })
}

fn p_value(found: &Comparison) -> Option<f64> {
    Some(student_p(found.estimate?.score(), FREEDOM))
}

fn effect(metric: &Measure, found: Comparison) -> Option<Effect> {
    let estimate = found.estimate?;
    let effect = Effect::around(estimate.difference, Z_95 * estimate.error());
    Some(match metric {
        Measure::LatencyP50 | Measure::LatencyP99 => Effect {
            value: expm1(effect.value),
            low: expm1(effect.low),
            high: expm1(effect.high),
        },
        Measure::Volume | Measure::Share(_) | Measure::Own(_) => effect,
    })
}
