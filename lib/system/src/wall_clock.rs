//! The wall clock. It can step in both directions, so no lease or timeout may depend on it.

use std::time::{Duration, UNIX_EPOCH};

/// Returns the time since 1970; zero if the clock is set to an earlier time.
#[must_use]
#[inline]
pub fn unix_time() -> Duration {
    UNIX_EPOCH.elapsed().unwrap_or_default()
}

/// Returns [`unix_time`] in whole milliseconds.
#[must_use]
#[inline]
pub fn unix_ms() -> u64 {
    u64::try_from(unix_time().as_millis()).unwrap_or(u64::MAX)
}
