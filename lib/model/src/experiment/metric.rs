//! The ratios by which arms are compared.

use alloc::string::String;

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
    /// The [`OwnMetric`] at this position in the experiment.
    Own(usize),
}

impl Metric {
    /// The metrics that Weir counts itself, with their names in files and output.
    pub const BUILT_IN: [(&str, Self); 6] = [
        ("errors", Self::Errors),
        ("throttled", Self::Throttled),
        ("slow", Self::Slow),
        ("good", Self::Good),
        ("retries", Self::Retries),
        ("reconnects", Self::Reconnects),
    ];

    /// Returns the name of a metric that Weir counts itself.
    #[must_use]
    pub fn built_in_name(self) -> Option<&'static str> {
        Self::BUILT_IN
            .into_iter()
            .find_map(|(name, metric)| (metric == self).then_some(name))
    }
}

/// Maximum number of metrics that the application reports for one experiment.
pub const MAX_OWN_METRICS: usize = 4;

/// Maximum length of the name of an event or of a user.
pub const MAX_NAME_BYTES: usize = 256;

/// A `[[metric]]`: the share of users with an event, or the mean of their amounts.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OwnMetric {
    /// The name, which no other metric has.
    pub name: String,
    /// The event that the application reports.
    pub event: String,
    /// The most that the amounts of one user add up to, in millionths; `None` for a share of users.
    pub cap_millionths: Option<u64>,
    /// False for `better = "lower"`.
    pub is_higher_better: bool,
}

impl OwnMetric {
    /// The value of a user who has converted, or has reached the cap.
    pub const FULL: u32 = 1_000_000;

    /// Returns the cap of an amount.
    #[must_use]
    pub fn cap(&self) -> Option<f64> {
        self.cap_millionths
            .map(|millionths| millionths as f64 / 1e6)
    }

    /// Returns what one event adds to a user's value: at most [`Self::FULL`].
    #[must_use]
    pub fn value_of(&self, amount: f64) -> u32 {
        let part = self.cap().map_or(1.0, |cap| (amount / cap).clamp(0.0, 1.0));
        (part * f64::from(Self::FULL) + 0.5) as u32
    }
}
