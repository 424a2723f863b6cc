//! The repeated error of a server that has never had limits. Such a server is healthy by default, so
//! nothing else shows that it protects nothing.

use std::{
    fmt::Display,
    time::{Duration, Instant},
};

use tracing::error;

/// Time before the first error. It doubles after each.
pub(crate) const FIRST_PAUSE: Duration = Duration::from_secs(1);
/// Maximum time between two errors.
const MAX_PAUSE: Duration = Duration::from_secs(30);

pub(crate) struct Reminder {
    last: Instant,
    pause: Duration,
}

impl Reminder {
    pub(crate) fn new() -> Self {
        Self {
            last: Instant::now(),
            pause: FIRST_PAUSE,
        }
    }

    /// Logs the error if it is due.
    pub(crate) fn remind(&mut self, cause: impl Display) {
        if self.last.elapsed() >= self.pause {
            error!("no limits were loaded since the start, so no request is limited: {cause}");
            self.last = Instant::now();
            self.pause = MAX_PAUSE.min(self.pause * 2);
        }
    }
}
