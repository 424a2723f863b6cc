//! The metrics of experiments for Prometheus. Only the process that judges them has their results.

use alloc::string::{String, ToString as _};

use weir_model::{
    experiment::{End, Phase, Record},
    exposition::{Exposition, Kind},
};

use crate::report::{Report, Role};

/// Adds the state of each experiment, and the results of those with a report.
pub fn add(experiments: &[(Record, Option<Report>)], text: &mut Exposition) {
    let mut states = text.family(
        "weir_experiment_state",
        Kind::Gauge,
        "1 for the state of the latest experiment of this name.",
    );
    for (record, _) in experiments {
        let state = match record.phase {
            Phase::Ended(End::Guard { .. }) => "ended by a guard",
            phase => phase.name(),
        };
        let labels = [
            ("experiment", record.experiment.name.as_str()),
            ("state", &label(state)),
        ];
        states.sample(&labels, 1);
    }
    let arms = || {
        experiments.iter().flat_map(|(record, report)| {
            let arms = report.iter().flat_map(|report| &report.arms);
            arms.map(|arm| {
                (
                    [
                        ("arm", &*arm.name),
                        ("experiment", &*record.experiment.name),
                    ],
                    arm,
                )
            })
        })
    };
    let mut verdicts = text.family(
        "weir_experiment_verdict",
        Kind::Gauge,
        "1 for the verdict of an arm of a live experiment.",
    );
    for ([name, experiment], arm) in arms() {
        verdicts.sample(
            &[
                name,
                experiment,
                ("verdict", &label(&arm.verdict.to_string())),
            ],
            1,
        );
    }
    let mut effects = text.family(
        "weir_experiment_effect_ratio",
        Kind::Gauge,
        "Difference between an arm and the first one, with the ends of its interval.",
    );
    for ([name, experiment], arm) in arms() {
        for row in &arm.rows {
            let (role, effect) = match (row.role, row.effect) {
                (Role::Decides { .. }, Some(effect)) => ("decides", effect),
                (Role::Guard { .. }, Some(effect)) => ("guard", effect),
                _ => continue,
            };
            let metric = ("metric", &*row.metric.to_string());
            for (point, value) in [
                ("low", effect.low),
                ("estimate", effect.value),
                ("high", effect.high),
            ] {
                effects.sample(
                    &[name, experiment, metric, ("point", point), ("role", role)],
                    value / row.cap.unwrap_or(1.0),
                );
            }
        }
    }
}

fn label(words: &str) -> String {
    words.replace(' ', "_")
}
