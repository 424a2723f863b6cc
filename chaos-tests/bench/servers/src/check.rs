//! Figures, and the ranges of those that can be wrong.
//!
//! Only results and counts of instructions have a range. Times, ratios and memory vary with the machine, so they are
//! printed and never fail a run.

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

    /// Returns a figure without a bar.
    pub fn figure(name: impl Into<String>, measured: f64) -> Self {
        Self::new(name, measured, ..)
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

/// The checks of a benchmark with a short form.
#[derive(Debug, Default, Serialize)]
pub struct Checks {
    checks: Vec<Check>,
    #[serde(skip)]
    is_full: bool,
}

impl Checks {
    /// Begins a list. That of the short form has only guarantees.
    pub const fn new(is_full: bool) -> Self {
        Self {
            checks: Vec::new(),
            is_full,
        }
    }

    /// Checks a figure that must be in its range on any machine.
    pub fn guarantee(&mut self, name: &str, measured: f64, range: impl RangeBounds<f64>) {
        self.checks.push(Check::new(name, measured, range));
    }

    /// Checks a count that needs a release build and the sizes of the full form, but no fast machine.
    pub fn bound(&mut self, name: &str, measured: f64, range: impl RangeBounds<f64>) {
        if self.is_full {
            self.guarantee(name, measured, range);
        }
    }

    /// Adds a figure that has no bar.
    pub fn show(&mut self, name: &str, measured: f64) {
        self.bound(name, measured, ..);
    }

    /// Returns true if all figures are in their ranges.
    pub fn has_passed(&self) -> bool {
        self.checks.iter().all(|check| check.passed)
    }
}

/// Formats a table in Markdown, after an empty line.
impl fmt::Display for Checks {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if !self.checks.is_empty() {
            writeln!(f, "\n| figure | bar | measured |\n| --- | ---: | ---: |")?;
        }
        self.checks
            .iter()
            .try_for_each(|check| writeln!(f, "{check}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_guarantees_and_bounds_fail_a_run() {
        for is_full in [false, true] {
            let mut checks = Checks::new(is_full);
            checks.show("a time", f64::INFINITY);
            checks.show("a ratio", f64::NAN);
            assert!(checks.has_passed());
            checks.bound("instructions", 2.0, ..=1.0);
            assert_eq!(checks.has_passed(), !is_full);
            checks.guarantee("wrong counts", 1.0, ..=0.0);
            assert!(!checks.has_passed());
        }
    }
}
