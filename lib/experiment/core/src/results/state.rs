//! The sentences about an experiment's progress, and about the quality of its counts.

use alloc::{
    format,
    string::{String, ToString as _},
    vec::Vec,
};

use weir_model::experiment::Summary;

use super::table::Table;
use crate::{
    report::{Measure, Report},
    rows::Users,
    text::{grouped, percent, span},
};

const DAY_S: u64 = 86_400;

/// Returns the line about the progress, and one for each thing that needs attention.
pub(super) fn lines(summary: &Summary, report: Option<&Report>, details: &[Table]) -> Vec<String> {
    let mut first = progress(summary, report);
    let Some(report) = report else {
        return Vec::from([first]);
    };
    if !report.is_split_as_planned {
        first += &format!(" The split is not as planned: {}.", sample(report));
    } else if report.sampled_units.iter().any(|&units| units > 0) {
        first += " The split is as planned.";
    }
    let in_window = report
        .users
        .iter()
        .flat_map(|users| users.in_window.iter().zip(&summary.arms));
    first += &match (
        in_window
            .filter(|(_, arm)| !arm.is_stopped)
            .map(|(users, _)| users)
            .sum(),
        summary.is_live(),
    ) {
        (0, _) => String::new(),
        (1, true) => " 1 user is still in the window.".into(),
        (users, true) => format!(" {} are still in their window.", counted(users, "user")),
        (users, false) => format!(
            " It leaves out {} whose window was open.",
            counted(users, "user")
        ),
    };
    let mut lines = Vec::from([first]);
    if report.were_alike == Some(false) {
        lines.push("The arms differed before it began.".into());
    }
    lines.extend(report.users.iter().flat_map(uncounted));
    lines.extend(without_events(report));
    let outstanding = Vec::from_iter(
        details
            .iter()
            .filter(|table| table.stands_out)
            .map(|table| table.metric.as_str()),
    );
    if !outstanding.is_empty() {
        lines.push(format!(
            "These metrics stand out in the details: {}.",
            outstanding.join(", ")
        ));
    }
    lines
}

/// Returns the numbers behind the checks and the verdicts.
pub(super) fn remarks(report: &Report) -> Vec<String> {
    let mut lines = Vec::from([format!("The split was checked with {}.", sample(report))]);
    if report.were_alike == Some(true) {
        lines.push("The arms were alike before it began.".into());
    }
    for arm in &report.arms {
        if let Some((likely, row)) = arm.likely_better.zip(arm.rows.first()) {
            lines.push(format!(
                "{} is {:.0} % likely better in {}.",
                arm.name,
                (likely * 100.0).clamp(1.0, 99.0),
                row.metric
            ));
        }
    }
    lines
}

fn progress(summary: &Summary, report: Option<&Report>) -> String {
    let elapsed = report.map_or(0, |report| report.elapsed_s);
    let is_warm_up = report.map_or(summary.warm_up_s > 0, |report| report.is_warm_up);
    match &summary.outcome {
        Some(outcome) if is_warm_up => format!("Ended in its warm-up: {outcome}."),
        Some(outcome) => format!("Ended after {}: {outcome}.", span(elapsed)),
        None if is_warm_up => format!(
            "Warming up, {} of {}.",
            span(elapsed),
            span(summary.warm_up_s)
        ),
        None if summary.length_s >= 2 * DAY_S => format!(
            "Day {} of {}.",
            elapsed.min(summary.length_s - 1) / DAY_S + 1,
            summary.length_s.div_ceil(DAY_S)
        ),
        None => format!("Running, {} of {}.", span(elapsed), span(summary.length_s)),
    }
}

fn sample(report: &Report) -> String {
    let units = report
        .sampled_units
        .iter()
        .map(|&units| grouped(units as f64, 0));
    format!("{} sampled units", Vec::from_iter(units).join(" and "))
}

fn uncounted(
    Users {
        sampled_share,
        missing,
        losses,
        ..
    }: &Users,
) -> impl Iterator<Item = String> {
    let kinds = [
        (losses.never_exposed, "of users who were never exposed"),
        (losses.late, "after their user's window"),
        (losses.dropped, "dropped for lack of room"),
    ];
    let kinds = kinds.into_iter().filter(|(events, _)| *events > 0);
    let kinds =
        Vec::from_iter(kinds.map(|(events, kind)| format!("{} {kind}", counted(events, "event"))));
    [
        (*sampled_share < 1.0).then(|| {
            format!(
                "The users are a random sample of {} of all.",
                percent(*sampled_share)
            )
        }),
        (*missing > 0).then(|| format!("About {} exposed users are missing from the comparison. If that lasts, their stored rows are lost.", grouped(*missing as f64, 0))),
(!kinds.is_empty()).then(|| format!("Not counted: {}.", kinds.join("; "))),
    ]
    .into_iter()
    .flatten()
}

/// Warns of metrics that are zero for all users. A misspelt event is not an error, and would pass for equal arms.
fn without_events(report: &Report) -> Option<String> {
    let rows = || report.arms.iter().flat_map(|arm| &arm.rows);
    let is_zero = |metric: &Measure| {
        rows()
            .filter(|row| row.metric == *metric)
            .all(|row| row.values.unwrap_or_default() == [0.0; 2])
    };
    let silent = rows().filter(|row| {
        matches!(row.metric, Measure::Own(_)) && row.effect.is_some() && is_zero(&row.metric)
    });
    let mut names = Vec::from_iter(silent.map(|row| row.metric.to_string()));
    names.sort();
    names.dedup();
    (!names.is_empty()).then(|| {
        format!(
            "No user has a value for {}; check what the application sends to /v1/track.",
            names.join(" or ")
        )
    })
}

fn counted(number: u64, noun: &str) -> String {
    format!(
        "{} {noun}{}",
        grouped(number as f64, 0),
        if number == 1 { "" } else { "s" }
    )
}
