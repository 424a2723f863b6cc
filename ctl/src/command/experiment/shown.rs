//! Experiments as text and as JSON.

use anyhow::Context as _;
use serde::Serialize;
use weir_experiment::{
    Report,
    results::{Advice, Results},
};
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
    pub(super) advice: Advice,
    /// The advice in words.
    pub(super) headline: String,
    /// Only for an adoption on a gate alone.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) edit: Option<String>,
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
        let summary = serde_json::from_str(&reply.summary).context(unreadable)?;
        let Results {
            advice, headline, ..
        } = Results::new(&summary, report.as_ref());
        Ok(Self {
            summary,
            advice,
            headline,
            edit: reply.edit,
            verdict: verdict.unwrap_or_else(|| "not known yet".to_owned()),
            report,
            warnings: reply.warnings,
            dry_run: None,
        })
    }

    /// Returns the line that says what is compared, and for how long.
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
        let (others, share, units) = (
            others.join(" and "),
            percent(self.summary.share),
            units(unit),
        );
        format!(
            "{name}: {others} against {first}, {share} of {units}, {}.{state}\n",
            self.length()
        )
    }

    fn length(&self) -> String {
        let [warm_up, length] = [self.summary.warm_up_s, self.summary.length_s].map(seconds);
        match self.summary.warm_up_s {
            0 => length,
            _ => format!("{length} after warming up for {warm_up}"),
        }
    }

    /// Returns the results. The details end with what is compared.
    pub(super) fn text(&self, has_details: bool) -> String {
        let results = Results::new(&self.summary, self.report.as_ref());
        let mut parts = vec![results.text(&self.summary.name, has_details, output_has_colour())];
        parts.extend(has_details.then(|| self.heading() + &self.arms()));
        parts.extend(results.next.map(|command| format!("Next: {command}\n")));
        parts.join("\n")
    }

    /// Returns a line for each change of each arm, and for its listed users.
    pub(super) fn arms(&self) -> String {
        let arms = self.summary.arms.iter();
        let lines = arms.flat_map(|arm| {
            let listed = match arm.listed_users {
                0 => None,
                1 => Some("1 listed user, who is not counted".to_owned()),
                users => Some(format!("{users} listed users, who are not counted")),
            };
            arm.changes
                .iter()
                .cloned()
                .chain(listed)
                .map(|one| format!("  {}: {one}\n", arm.name))
        });
        lines.collect()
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
        summary, headline, ..
    } in all
    {
        let shares: Vec<String> = summary.arms.iter().map(|arm| percent(arm.share)).collect();
        let cause = summary
            .ended_by
            .as_ref()
            .map(|cause| format!(" by {cause}"));
        table.row([
            summary.name.clone().into(),
            format!("{}{}", summary.state, cause.as_deref().unwrap_or_default()).into(),
            summary.unit.clone().into(),
            shares.join(" : ").into(),
            Cell::or_missing(summary.layer.clone().unwrap_or_default()),
            ago(summary.started_at_ms).into(),
            summary
                .outcome
                .as_ref()
                .filter(|_| cause.is_none())
                .unwrap_or(headline)
                .clone()
                .into(),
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
        "experiment {}: arms {}; {} of {} for {}; {} decides\n",
        experiment.name,
        names.join(", "),
        percent(f64::from(experiment.share) / f64::from(SLOTS)),
        units(&experiment.unit.to_string()),
        seconds(experiment.length.as_secs()),
        experiment.name_of(experiment.decide.metric),
    )
}

fn units(unit: &str) -> String {
    match unit {
        "source" | "key" => format!("{unit}s"),
        "id" => "users".to_owned(),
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
