//! The repeated error of a server that has never had limits. Such a server is healthy by default, so
//! nothing else shows that it protects nothing.

use std::{
    fmt::Display,
    time::{Duration, Instant},
};

use tracing::error;
use weir_model::Backoff;

/// Time before the first error. It doubles after each.
pub(crate) const FIRST_PAUSE: Duration = Duration::from_secs(1);
/// Maximum time between two errors.
const MAX_PAUSE: Duration = Duration::from_secs(30);

pub(crate) struct Reminder {
    due: Instant,
    pauses: Backoff,
}

impl Reminder {
    pub(crate) fn new() -> Self {
        let mut pauses = Backoff::new(FIRST_PAUSE, MAX_PAUSE);
        Self {
            due: Instant::now() + pauses.next_pause(),
            pauses,
        }
    }

    /// Logs the error if it is due.
    pub(crate) fn remind(&mut self, cause: impl Display) {
        if Instant::now() >= self.due {
            error!("no limits were loaded since the start, so no request is limited: {cause}");
            self.due = Instant::now() + self.pauses.next_pause();
        }
    }
}
