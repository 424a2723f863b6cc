//! Times in which a service ends no request.
//!
//! An overloaded service responds steadily, but too slowly. A service whose few workers are all taken by
//! slow requests or streams pauses, and then catches up.

use core::time::Duration;

use crate::time::TICK;

/// A longer pause counts as this one, so that the requests for a dead service are refused.
const MAX_PAUSE: Duration = Duration::from_secs(2);
/// A pause has lost about two thirds of its weight after this number of ticks.
const MEMORY_TICKS: u32 = 200;
/// Pauses do not count for this number of ticks after an overload, which may return.
const IGNORED_TICKS: u32 = 100;

#[derive(Debug, Default)]
pub(super) struct Pauses {
    /// The length that the present pause will have at the next tick.
    present: Duration,
    longest: Duration,
    ignored_ticks: u32,
}

impl Pauses {
    /// Returns the longest recent pause.
    pub(super) const fn longest(&self) -> Duration {
        self.longest
    }

    pub(super) fn note_end(&mut self) {
        self.present = Duration::ZERO;
    }

    /// Forgets all pauses, since the few slots of an overload cause some themselves.
    pub(super) fn note_overload(&mut self) {
        *self = Self {
            ignored_ticks: IGNORED_TICKS,
            ..Self::default()
        };
    }

    /// Takes the number of requests in flight. Call it once a tick.
    pub(super) fn tick(&mut self, in_flight: u32) {
        self.longest = self.present.max(self.longest - self.longest / MEMORY_TICKS);
        self.ignored_ticks = self.ignored_ticks.saturating_sub(1);
        if in_flight > 0 && self.ignored_ticks == 0 {
            self.present = MAX_PAUSE.min(self.present + TICK);
        }
    }
}
