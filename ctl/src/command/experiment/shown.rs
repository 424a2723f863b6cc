//! Experiments as text and as JSON.

use std::fmt;

use anyhow::Context as _;
use serde::Serialize;
use weir_experiment::Report;
use weir_model::experiment::{Experiment, SLOTS, Summary};
use weir_proto::admin::v1;

use crate::{
    number::{ago, span},
    table::{Align, Cell, Table, output_has_colour},
};

/// An experiment with the comparison of its arms.
#[derive(Serialize)]
pub(super) struct Shown {
    #[serde(flatten)]
    pub(super) summary: Summary,
    /// The verdict in words.
    pub(super) verdict: String,
    /// `None` before the leader's first look.
    pub(super) report: Option<Report>,
    pub(super) warnings: Vec<String>,
    /// Only for a start.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) dry_run: Option<bool>,
}

impl Shown {
    pub(super) fn of(reply: v1::ExperimentReply) -> anyhow::Result<Self> {
        let unreadable = "cannot read the daemon's reply; use the `weir` of its version";
        let report = reply.report.as_deref().map(serde_json::from_str::<Report>);
        let report = report.transpose().context(unreadable)?;
        let verdict = report.as_ref().map(|report| report.verdict().to_string());
        Ok(Self {
            summary: serde_json::from_str(&reply.summary).context(unreadable)?,
            verdict: verdict.unwrap_or_else(|| "not known yet".to_owned()),
            report,
            warnings: reply.warnings,
            dry_run: None,
        })
    }

    /// Returns the line that says what is compared, and how far the comparison is.
    pub(super) fn heading(&self) -> String {
        let Summary {
            name,
            state,
            outcome,
            arms,
            unit,
            ..
        } = &self.summary;
        let names: Vec<&str> = arms.iter().map(|arm| arm.name.as_str()).collect();
        let (first, others) = names.split_first().unwrap_or((&"", &[]));
        let state = match outcome {
            Some(outcome) => format!(" {}: {outcome}.", capitalised(state)),
            None => String::new(),
        };
        let verdict = match self.report.is_some() || outcome.is_none() && self.dry_run.is_none() {
            true => format!(" {}.", capitalised(&self.verdict)),
            false => String::new(),
        };
        let (others, share, units) = (
            others.join(" and "),
            percent(self.summary.share),
            units(unit),
        );
        format!(
            "{name}: {others} against {first}, {share} of {units}, {}.{verdict}{state}\n",
            self.progress()
        )
    }

    /// Returns the time that has passed, or else the planned one.
    fn progress(&self) -> String {
        let [warm_up, length] = [self.summary.warm_up_s, self.summary.length_s].map(seconds);
        match &self.report {
            Some(report) if report.is_warm_up => {
                format!("warming up, {} of {warm_up}", seconds(report.elapsed_s))
            }
            Some(report) => format!("{} of {length}", seconds(report.elapsed_s)),
            None if self.summary.warm_up_s > 0 => {
                format!("{length} after warming up for {warm_up}")
            }
            None => length,
        }
    }

    /// Returns a line for each change of each arm.
    pub(super) fn arms(&self) -> String {
        let arms = self.summary.arms.iter();
        let lines = arms.flat_map(|arm| {
            arm.changes
                .iter()
                .map(|one| format!("  {}: {one}\n", arm.name))
        });
        lines.collect()
    }
}

impl fmt::Display for Shown {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.heading())?;
        if let Some(report) = &self.report {
            writeln!(f, "{}", report.to_string().trim_end())?;
        }
        f.write_str(&self.arms())
    }
}

/// Returns the list of all experiments.
pub(super) fn table(all: &[Shown]) -> String {
    if all.is_empty() {
        return "no experiments; `weir apply FILE --to 10%` or `weir experiment start FILE` starts one\n".to_owned();
    }
    let columns = [
        "EXPERIMENT",
        "STATE",
        "UNIT",
        "SHARES",
        "LAYER",
        "STARTED",
        "VERDICT",
    ];
    let mut table = Table::new(
        &columns.map(|name| (name, Align::Left)),
        output_has_colour(),
    );
    for Shown {
        summary, verdict, ..
    } in all
    {
        let shares: Vec<String> = summary.arms.iter().map(|arm| percent(arm.share)).collect();
        let cause = summary
            .ended_by
            .as_ref()
            .map(|cause| format!(" by {cause}"));
        table.row([
            summary.name.clone().into(),
            format!("{}{}", summary.state, cause.unwrap_or_default()).into(),
            summary.unit.clone().into(),
            shares.join(" : ").into(),
            Cell::or_missing(summary.layer.clone().unwrap_or_default()),
            ago(summary.started_at_ms).into(),
            verdict.clone().into(),
        ]);
    }
    table.to_string()
}

/// Describes a valid file for `weir check`.
pub(crate) fn described(experiment: &Experiment) -> String {
    let names: Vec<&str> = experiment
        .arms
        .iter()
        .map(|arm| arm.name.as_str())
        .collect();
    format!(
        "experiment {}: arms {}; {} of {} for {}; {} decides\n\
         `weir experiment start FILE --dry-run` checks its limits and routes against the fleet.\n",
        experiment.name,
        names.join(", "),
        percent(f64::from(experiment.share) / f64::from(SLOTS)),
        units(&experiment.unit.to_string()),
        seconds(experiment.length.as_secs()),
        experiment.decide.metric,
    )
}

fn units(unit: &str) -> String {
    match unit {
        "source" | "key" => format!("{unit}s"),
        _ => format!("values of {unit}"),
    }
}

fn seconds(seconds: u64) -> String {
    match seconds {
        0 => "0 s".to_owned(),
        _ => span(seconds.saturating_mul(1_000)),
    }
}

fn percent(part: f64) -> String {
    format!("{} %", (part * 1e4).round() / 100.0)
}

fn capitalised(text: &str) -> String {
    let (first, rest) = text.split_at_checked(1).unwrap_or(("", text));
    first.to_uppercase() + rest
}
