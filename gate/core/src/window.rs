//! The counter of a fixed window.

use core::{num::NonZeroU64, time::Duration};

use weir_model::time::month_of;

use crate::limit::Limit;

const DAY_S: u64 = 86_400;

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
        let (_, end_s) = Self::bounds_s(seconds, unix);
        let next_end_s = || Self::bounds_s(seconds, Duration::from_secs(end_s)).1;
        if self.end_s < end_s {
            Self { count: 0, end_s }
        } else if self.end_s > end_s && self.end_s > next_end_s() {
            Self { end_s, ..self }
        } else {
            self
        }
    }

    /// Returns the start and the end of the window that contains a time, in seconds since the Unix epoch.
    pub(crate) fn bounds_s(seconds: NonZeroU64, unix: Duration) -> (u64, u64) {
        if seconds == Limit::CALENDAR_MONTH {
            let (first, next) = month_of(unix.as_secs() / DAY_S);
            return (first * DAY_S, next.saturating_mul(DAY_S));
        }
        let start_s = unix.as_secs() - unix.as_secs() % seconds;
        (start_s, start_s.saturating_add(seconds.get()))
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn months_have_the_lengths_of_the_calendar() {
        let mut first = 0;
        for year in 1970..2500 {
            let is_leap = year % 4 == 0 && (year % 100 != 0 || year % 400 == 0);
            for length in [
                31,
                28 + u64::from(is_leap),
                31,
                30,
                31,
                30,
                31,
                31,
                30,
                31,
                30,
                31,
            ] {
                let next = first + length;
                assert!(
                    (first..next).all(|day| month_of(day) == (first, next)),
                    "{year}: day {first}"
                );
                first = next;
            }
        }
    }
}
