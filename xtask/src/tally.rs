//! Numbers of passed, failed and skipped checks.

use std::fmt;

use crate::output;

/// Results of a step.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Tally {
    pub passed: usize,
    pub failed: usize,
    pub skipped: usize,
    /// Output of failed checks, which is repeated at the end.
    pub said: String,
}

impl Tally {
    /// Returns the result of a single check.
    pub(crate) const fn of(passed: bool) -> Self {
        Self {
            passed: passed as usize,
            failed: !passed as usize,
            skipped: 0,
            said: String::new(),
        }
    }

    /// Prints the error of a single check, and returns its result.
    pub(crate) fn of_error(error: &anyhow::Error) -> Self {
        output::failure(&format!("{error:#}"));
        Self::failure(error)
    }

    /// Returns the result of a single check that has failed with an error.
    pub(crate) fn failure(error: &anyhow::Error) -> Self {
        Self {
            said: format!("{error:#}\n"),
            ..Self::of(false)
        }
    }

    /// Prints the reason why this machine cannot run a check, and returns its result.
    pub(crate) fn skipped(reason: &str) -> Self {
        output::note(&format!("skipped: {reason}"));
        Self {
            skipped: 1,
            ..Self::default()
        }
    }
}

impl fmt::Display for Tally {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{} passed, {} failed", self.passed, self.failed)?;
        if self.skipped > 0 {
            write!(formatter, ", {} skipped", self.skipped)?;
        }
        Ok(())
    }
}

impl std::ops::AddAssign for Tally {
    fn add_assign(&mut self, other: Self) {
        self.passed += other.passed;
        self.failed += other.failed;
        self.skipped += other.skipped;
        self.said += &other.said;
    }
}
