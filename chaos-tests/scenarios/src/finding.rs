//! Measured figures and their bars.

use serde::Serialize;

/// Maximum excess above a budget, in seconds of budget.
pub(crate) const OVER_ADMISSION: f64 = 0.005;
/// Unit of an excess.
pub(crate) const IN_BUDGET: &str = "s of budget";
/// Unit of the time for which two commands held one lock.
pub(crate) const OF_OVERLAP: &str = "s of overlap";
/// Upper end of a bar without one.
pub(crate) const MORE: f64 = f64::INFINITY;
/// The bar of a figure that is only shown.
pub(crate) const ANY: (f64, f64) = (-MORE, MORE);

/// Names of the figures that all scenarios have.
pub(crate) mod figure {
    pub(crate) const OVER_ADMISSION: &str = "never above budget";
    pub(crate) const UTILISATION: &str = "utilisation";
    pub(crate) const RECOVERY: &str = "budget fully in use again";
}

/// A measured figure with its bar.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub(crate) struct Finding {
    pub what: String,
    /// Measured value in `unit`; `None` if it could not be measured.
    pub measured: Option<f64>,
    /// Lowest and highest accepted value.
    pub bar: (f64, f64),
    pub unit: &'static str,
    /// True if the figure is judged. Time-dependent ones are not if the machine was too slow.
    pub judged: bool,
}

impl Finding {
    /// Returns a judged figure.
    pub(crate) fn new(
        what: impl Into<String>,
        measured: impl Into<Option<f64>>,
        bar: (f64, f64),
        unit: &'static str,
    ) -> Self {
        Self {
            what: what.into(),
            measured: measured.into(),
            bar,
            unit,
            judged: true,
        }
    }

    /// Returns an excess above a budget. It is judged on slow machines too.
    pub(crate) fn excess(what: impl Into<String>, measured: impl Into<Option<f64>>) -> Self {
        Self::new(what, measured, (0.0, OVER_ADMISSION), IN_BUDGET)
    }

    /// Returns the figure for a benchmark, which accepts any time and any ratio.
    pub(crate) fn without_bar(self) -> Self {
        Self { bar: ANY, ..self }
    }

    /// Returns a time that a slow machine may exceed, but that must not be too short.
    pub(crate) fn without_upper_bar(self) -> Self {
        let bar = (self.bar.0, MORE);
        Self { bar, ..self }
    }

    /// Returns whether the figure is accepted or not judged. A missing value is not accepted.
    pub(crate) fn holds(&self) -> bool {
        !self.judged || self.is_met()
    }

    /// Returns whether the figure is a time, which a slow machine increases.
    pub(crate) fn is_time(&self) -> bool {
        matches!(self.unit, "ms" | "ticks")
    }

    /// Returns whether the value meets its bar, judged or not.
    pub(crate) fn is_met(&self) -> bool {
        let within = |measured| (self.bar.0..=self.bar.1).contains(&measured);
        self.measured.is_some_and(within)
    }

    /// Returns a sign for the result: met, missed or not judged.
    pub(crate) fn mark(&self) -> &'static str {
        match (self.judged, self.holds()) {
            (false, _) => "~",
            (true, true) => "✓",
            (true, false) => "✗",
        }
    }

    /// Formats the bar.
    pub(crate) fn bar(&self) -> String {
        match self.bar {
            ANY => String::new(),
            (least, MORE) => format!(">= {least}"),
            (least, most) if least <= 0.0 => format!("<= {most}"),
            (least, most) => format!("{least} to {most}"),
        }
    }

    /// Formats the figure for a terminal.
    pub(crate) fn line(&self) -> String {
        let digits = match self.unit {
            "%" | "ticks" | "MiB" => 1,
            "ms" | "µs" | "packets" | "bans" | "segments" | "instructions" | "" => 0,
            _ => 4,
        };
        let (measured, unit) = match self.measured {
            Some(measured) => (format!("{measured:.digits$}"), self.unit),
            None => ("not measured".to_owned(), ""),
        };
        let (mark, what, bar) = (self.mark(), &self.what, self.bar());
        format!("  {mark} {what:<52}{measured:>12} {unit:<12} {bar}\n")
    }
}

/// Prints findings to standard error, one on each line.
pub(crate) fn show(findings: &[Finding]) {
    findings
        .iter()
        .for_each(|finding| eprint!("{}", finding.line()));
}
