//! The results of an experiment for people: advice, the state, and a table for each metric.
//!
//! The command and the console show the same [`Results`], as text and as HTML.

mod advice;
mod state;
mod table;
mod terminal;

use alloc::{string::String, vec::Vec};

use weir_model::experiment::Summary;

pub use self::{
    advice::Advice,
    table::{Bar, Line, Table, Tone},
};
use crate::{
    comparison::MIN_BEYOND_QUANTILE,
    report::{Measure, Report},
};

/// The results of an experiment, in the order in which they are shown.
#[derive(Clone, Debug)]
pub struct Results {
    /// The kind of the advice.
    pub advice: Advice,
    /// The advice in words: `adopt one-page`.
    pub headline: String,
    /// The sentences that give its reason.
    pub reason: String,
    /// Lines about the progress and the quality of the counts.
    pub state: Vec<String>,
    /// The deciding metric, the guards, and the file's other metrics.
    pub tables: Vec<Table>,
    /// The remaining metrics that Weir counts.
    pub details: Vec<Table>,
    /// Lines for statisticians, which belong to the details.
    pub remarks: Vec<String>,
    /// The command that follows the advice.
    pub next: Option<String>,
}

impl Results {
    /// Describes an experiment by its latest report, if it has one.
    #[must_use]
    pub fn new(summary: &Summary, report: Option<&Report>) -> Self {
        let report = report.cloned().map(plausible);
        let report = report.as_ref();
        let (advice, arm) = advice::of(summary, report);
        let (tables, details) = report
            .map(|report| table::all(summary, report))
            .unwrap_or_default();
        Self {
            advice,
            headline: advice.headline(summary, arm),
            reason: advice.reason(summary, report, arm),
            state: state::lines(summary, report, &details),
            tables,
            details,
            remarks: report.map(state::remarks).unwrap_or_default(),
            next: advice.command(summary, arm),
        }
    }
}

/// Cuts all intervals to the differences that are possible, and removes those of quantiles with too few requests, which
/// the stored reports of older versions have.
fn plausible(mut report: Report) -> Report {
    for arm in &mut report.arms {
        let volume = arm.rows.iter().find(|row| row.metric == Measure::Volume);
        let requests = volume
            .and_then(|row| row.values)
            .map_or(f64::INFINITY, |[first, _]| first);
        for row in &mut arm.rows {
            let has_too_few =
                row.metric == Measure::LatencyP99 && requests / 100.0 < MIN_BEYOND_QUANTILE;
            if has_too_few {
                row.effect = None;
                row.is_clear = false;
            }
            let (least, most) = row.possible_differences();
            if let Some(effect) = &mut row.effect {
                effect.low = effect.low.max(least).min(effect.value);
                effect.high = effect.high.min(most).max(effect.value);
            }
        }
    }
    report
}
