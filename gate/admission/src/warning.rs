//! Warnings that clients can raise at will.

use std::{
    cell::Cell,
    time::{Duration, Instant},
};

/// The shortest time between two warnings about one subject.
pub(crate) const WARNING_PAUSE: Duration = Duration::from_mins(1);

/// The time of the last warning about a subject.
#[derive(Default)]
pub struct Warning(Cell<Option<Instant>>);

impl Warning {
    /// Returns true if the warning may be logged now, and then begins its pause.
    pub fn claim(&self, now: Instant) -> bool {
        let is_due = self.0.get().is_none_or(|last| now >= last + WARNING_PAUSE);
        if is_due {
            self.0.set(Some(now));
        }
        is_due
    }
}
