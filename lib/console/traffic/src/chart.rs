//! The lines of charts: the histories of all hosts, added up step by step.

use std::{collections::BTreeMap, ops::Range};

use serde::Serialize;

use crate::{
    history::{Excerpt, RETENTION, STEP, Span, Tally},
    outcome::{Outcome, error_part},
};

const STEP_SECONDS: u64 = STEP.as_secs();
/// The seconds after which all hosts have recorded a step. A younger one would look like a fall of the traffic.
const SETTLING_SECONDS: u64 = 2;

/// Lines by name, with a value for each step. A latency has none in a step without responses.
pub type Lines = BTreeMap<String, Vec<Option<f32>>>;

/// The data of the charts of a page.
#[derive(Debug, Serialize)]
pub struct Chart {
    /// The end of each step.
    pub times: Vec<u64>,
    /// The groups of lines of each subject: `outcomes`, `errors`, `reasons` and `latency`, or `decisions` for a limit.
    pub subjects: BTreeMap<String, BTreeMap<&'static str, Lines>>,
    /// The changes of policy and leader.
    pub marks: Vec<(u64, String)>,
    /// The number of hosts whose traffic is missing.
    pub missing_hosts: usize,
    /// The time at which the last host began to record, if that is after the first step.
    pub complete_since: Option<u64>,
}

impl Excerpt {
    /// Returns the lines for a time that ends now.
    #[must_use]
    pub fn chart(self, time: Range<u64>) -> Chart {
        let first = self.since.unwrap_or(time.end).max(time.start) / STEP_SECONDS;
        let steps = first..time.end.saturating_sub(SETTLING_SECONDS) / STEP_SECONDS;
        let subjects = self.subjects.into_iter().map(|(subject, spans)| {
            let groups = groups(&subject, &sums(&spans, &steps));
            (subject, groups)
        });
        Chart {
            subjects: subjects.collect(),
            times: steps.map(|step| (step + 1) * STEP_SECONDS).collect(),
            marks: self.marks,
            complete_since: self
                .complete_since
                .filter(|time| time / STEP_SECONDS > first + 1),
            missing_hosts: self.missing_hosts,
        }
    }
}

fn sums(spans: &[Span], steps: &Range<u64>) -> Vec<Tally> {
    let mut sums = vec![Tally::default(); steps.clone().count()];
    for Span { time, tally } in spans {
        for step in
            (time.start / STEP_SECONDS).max(steps.start)..(time.end / STEP_SECONDS).min(steps.end)
        {
            let sum = &mut sums[(step - steps.start) as usize];
            sum.add_rates(tally, 1.0);
            // A longer span has counted more responses, which must not outweigh those of another host.
            sum.latency.add(
                &tally.latency,
                RETENTION.as_secs().div_ceil(time.end - time.start),
            );
        }
    }
    sums
}

fn groups(subject: &str, sums: &[Tally]) -> BTreeMap<&'static str, Lines> {
    if subject.starts_with("limit/") || subject.starts_with("packets/") {
        return [("decisions", rates(sums, |column| Some(column)))].into();
    }
    let percentile = |(name, part): (&str, f64)| {
        let times = sums
            .iter()
            .map(|sum| sum.latency.quantile_ms(part).map(|time| time as f32));
        (name.to_owned(), times.collect())
    };
    [
        (
            "outcomes",
            rates(sums, |column| Some(Outcome::of(column).name())),
        ),
        (
            "reasons",
            rates(sums, |column| {
                (Outcome::of(column).name() != column).then_some(column)
            }),
        ),
        (
            "errors",
            [(
                "errors".to_owned(),
                sums.iter().map(error_percent).collect(),
            )]
            .into(),
        ),
        (
            "latency",
            [("p50", 0.5), ("p99", 0.99)].map(percentile).into(),
        ),
    ]
    .into()
}

fn error_percent(sum: &Tally) -> Option<f32> {
    let rates = sum
        .rates
        .iter()
        .map(|(column, &rate)| (column.as_str(), rate.into()));
    Some(100.0 * error_part(rates)? as f32)
}

/// Adds the rates of each column to the line that `line_of` names.
fn rates(sums: &[Tally], line_of: fn(&str) -> Option<&str>) -> Lines {
    let mut lines = Lines::new();
    for (step, sum) in sums.iter().enumerate() {
        for (name, rate) in sum
            .rates
            .iter()
            .filter_map(|(column, rate)| Some((line_of(column)?, rate)))
        {
            let line = lines
                .entry(name.to_owned())
                .or_insert_with(|| vec![Some(0.0); sums.len()]);
            *line[step].get_or_insert_default() += rate;
        }
    }
    lines
}
