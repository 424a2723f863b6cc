//! Clock readings.

use core::time::Duration;

pub use weir_model::health::MAX_CLOCK_SKEW;

/// The interval of [`Engine::tick`](crate::Engine::tick).
pub const TICK: Duration = Duration::from_millis(100);

/// A reading of both clocks of a server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Time {
    /// The time since any start, suspended time included. It never goes back. Leases, buckets, blocks and
    /// timeouts use it.
    pub monotonic: Duration,
    /// The time since the Unix epoch. It may jump. Only windows use it.
    pub unix: Duration,
}

/// Returns a duration in nanoseconds, at most 584 years.
pub(crate) fn nanos(duration: Duration) -> u64 {
    u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX)
}
