//! Figures and their bars.

use std::{
    fmt,
    ops::{Bound, RangeBounds},
};

use serde::Serialize;

/// A figure and its bar.
#[derive(Clone, Debug, Serialize)]
pub struct Check {
    name: String,
    bar: String,
    measured: f64,
    /// True if the figure meets the bar.
    pub passed: bool,
}

impl Check {
    /// Compares a figure with its bar, and prints the result as progress.
    pub fn new(name: impl Into<String>, measured: f64, range: impl RangeBounds<f64>) -> Self {
        let bar = match (range.start_bound(), range.end_bound()) {
            (Bound::Included(least), Bound::Included(most)) if least == most => least.to_string(),
            (Bound::Included(least), Bound::Included(most)) => format!("{least} to {most}"),
            (Bound::Included(least), _) => format!("at least {least}"),
            (_, Bound::Included(most)) => format!("at most {most}"),
            _ => String::new(),
        };
        let check = Self {
            name: name.into(),
            bar,
            measured,
            passed: range.contains(&measured),
        };
        eprintln!("{check}");
        check
    }

    /// Checks a figure that must be zero.
    pub fn none(name: impl Into<String>, measured: f64) -> Self {
        Self::new(name, measured, 0.0..=0.0)
    }
}

/// Formats a row of a table in Markdown.
impl fmt::Display for Check {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let measured = (self.measured * 100.0).round() / 100.0;
        let verdict = if self.passed { "" } else { ": **missed**" };
        write!(f, "| {} | {} | {measured}{verdict} |", self.name, self.bar)
    }
}

/// Returns the median of at least one figure.
pub fn median(figures: impl Iterator<Item = f64>) -> f64 {
    let mut figures: Vec<_> = figures.collect();
    figures.sort_by(f64::total_cmp);
    figures[figures.len() / 2]
}
