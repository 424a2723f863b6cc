//! The ratios by which arms are compared.

use core::fmt;

use serde::{Deserialize, Serialize};

/// A ratio that can decide or guard an experiment.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Metric {
    /// 5xx responses, resets and timeouts, as a share of requests.
    Errors,
    /// Requests or packets that a limit refused, as a share of all.
    Throttled,
    /// Requests above the experiment's `slow`, as a share of all.
    Slow,
    /// Requests that were answered, and neither refused, failed nor slow, as a share of all.
    Good,
    /// Requests that repeat a refused or failed one within 10 s, as a share of all.
    Retries,
    /// SYNs that a source repeats within 3 s, as a share of SYNs.
    Reconnects,
}

impl Metric {
    /// All metrics.
    pub const ALL: [Self; 6] = [
        Self::Errors,
        Self::Throttled,
        Self::Slow,
        Self::Good,
        Self::Retries,
        Self::Reconnects,
    ];

    /// Returns the name in files and output.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Errors => "errors",
            Self::Throttled => "throttled",
            Self::Slow => "slow",
            Self::Good => "good",
            Self::Retries => "retries",
            Self::Reconnects => "reconnects",
        }
    }

    /// Returns true if a higher ratio is better for users.
    #[must_use]
    pub const fn is_higher_better(self) -> bool {
        matches!(self, Self::Good)
    }
}

impl fmt::Display for Metric {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}
