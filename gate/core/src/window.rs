//! The counter of a fixed window.

use core::{num::NonZeroU64, time::Duration};

/// The hits of one window.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Window {
    /// The number of hits.
    pub count: u64,
    /// The end of the window, in seconds since the Unix epoch.
    pub end_s: u64,
}

impl Window {
    /// Returns the counter that applies at a time.
    ///
    /// Windows never go back, so a clock that is set back opens no new quota. A count that is more
    /// than one window ahead moves to the present one, so a wrong clock locks no key for long.
    pub(crate) fn settled(self, seconds: NonZeroU64, unix: Duration) -> Self {
        let start_s = unix.as_secs() - unix.as_secs() % seconds;
        let end_s = start_s.saturating_add(seconds.get());
        match self.end_s.checked_sub(end_s) {
            None => Self { count: 0, end_s },
            Some(ahead) if ahead > seconds.get() => Self { end_s, ..self },
            Some(_) => self,
        }
    }

    pub(crate) fn time_left(self, unix: Duration) -> Duration {
        Duration::from_secs(self.end_s).saturating_sub(unix)
    }

    /// Returns the sum of two counts of one window, or else the later window.
    pub(crate) fn merged(self, other: Self) -> Self {
        if self.end_s == other.end_s {
            let count = self.count.saturating_add(other.count);
            Self { count, ..self }
        } else if self.end_s > other.end_s {
            self
        } else {
            other
        }
    }
}
