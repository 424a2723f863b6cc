//! The difference between a burst and an overload.
//!
//! A burst, or a fixed number of busy clients, makes a queue that shrinks or stays. Only an overload
//! makes one that keeps growing.

use core::time::Duration;

/// An overload starts when the backlog has risen in this number of ticks, and requests wait too long.
const RISES: u32 = 4;
/// An overload ends after this time without a refusal.
const RECOVERY: Duration = Duration::from_secs(1);
/// A slow service needs this number of its latencies instead, since its requests are rare.
const RECOVERY_LATENCIES: u32 = 4;

#[derive(Debug, Default)]
pub(super) struct Overload {
    /// The time of the last refusal, during an overload.
    refused: Option<Duration>,
    /// The largest backlog since it was last small.
    peak: usize,
    rises: u32,
}

impl Overload {
    pub(super) const fn is_on(&self) -> bool {
        self.refused.is_some()
    }

    /// Starts or prolongs an overload.
    pub(super) fn note_refusal(&mut self, now: Duration) {
        self.refused = Some(now);
    }

    /// Takes the number of requests that wait or are in flight, and the base latency. Call it once a tick.
    pub(super) fn tick(
        &mut self,
        backlog: usize,
        is_wait_long: bool,
        latency: Duration,
        now: Duration,
    ) {
        if backlog <= self.peak / 2 {
            (self.peak, self.rises) = (backlog, 0);
        } else if backlog > self.peak + self.peak / 16 {
            (self.peak, self.rises) = (backlog, self.rises + 1);
            if self.rises >= RISES && is_wait_long {
                self.note_refusal(now);
            }
        }
        self.refused.take_if(|refused| {
            now.saturating_sub(*refused) >= RECOVERY.max(RECOVERY_LATENCIES * latency)
        });
    }
}
