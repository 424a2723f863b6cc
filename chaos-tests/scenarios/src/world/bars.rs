//! The bars that scenarios and the demonstration share.

use std::time::Duration;

use crate::finding::{Finding, MORE};

/// Time for a change to hold in all regions.
pub(crate) const SPREAD_WITHIN: Duration = Duration::from_secs(2);
/// Time for a returning region to be current.
pub(crate) const CURRENT_WITHIN: Duration = Duration::from_secs(10);
/// The least use of a portion, in per cent.
const MIN_USE: f64 = 98.0;

/// Returns a time with its bar.
pub(crate) fn time(what: impl Into<String>, time_ms: f64, most: Duration) -> Finding {
    Finding::new(what, time_ms, (0.0, most.as_millis() as f64), "ms")
}

/// Returns the used part of a budget, from 0 to 1, with its bar.
pub(crate) fn utilisation(what: impl Into<String>, used: f64) -> Finding {
    Finding::new(what, 100.0 * used, (MIN_USE, MORE), "%")
}
