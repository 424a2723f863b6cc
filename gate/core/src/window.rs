//! The counter of a fixed window.

use core::{num::NonZeroU64, time::Duration};

use weir_model::time::month_of;

use crate::boundaries::Boundaries;

/// The mean month in seconds, which stands for the months of the calendar.
pub(crate) const CALENDAR_MONTH: NonZeroU64 = NonZeroU64::new(2_629_746).expect("it is not zero");
const DAY_S: u64 = 86_400;
/// The least difference between the ends of two months that stands for another first day, and not for another zone.
const SHORTEST_DAY_S: u64 = 23 * 3_600;
/// The time for which two windows must both go on, so that differences between clocks cannot explain it.
const MIN_OVERLAP: Duration = Duration::from_mins(10);

/// The hits of one window.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Window {
    /// The number of hits.
    pub count: u64,
    /// The end of the window, in seconds since the Unix epoch.
    pub end_s: u64,
}

/// The division of time into the windows of a limit.
#[derive(Clone, Copy)]
pub(crate) struct Period {
    pub(crate) seconds: NonZeroU64,
    pub(crate) boundaries: Option<Boundaries>,
}

impl Period {
    /// Returns the start and the end of the window that contains a time. All are seconds since the Unix epoch.
    #[inline]
    pub(crate) fn around(self, unix_s: u64) -> (u64, u64) {
        if let Some(boundaries) = self.boundaries {
            return boundaries.around(unix_s, self.seconds);
        }
        if self.seconds == CALENDAR_MONTH {
            let (first, next) = month_of(unix_s / DAY_S);
            return (first * DAY_S, next.saturating_mul(DAY_S));
        }
        let start_s = unix_s - unix_s % self.seconds;
        (start_s, start_s.saturating_add(self.seconds.get()))
    }

    /// Returns the new end of a running window that does not end with the present one.
    ///
    /// Windows never go back, so a clock that is set back opens no new quota. A count that is far ahead moves to the
    /// present window, so a wrong clock locks no key for long. Any other end comes from another calendar.
    #[cold]
    fn moved_end_s(self, own_s: u64, end_s: u64, is_current: bool) -> u64 {
        let (_, next_end_s) = self.around(end_s);
        let has_boundaries = self.boundaries.is_some();
        let furthest_s = if has_boundaries {
            self.around(next_end_s).1
        } else {
            next_end_s
        };
        let is_other_day = self.seconds == CALENDAR_MONTH
            && own_s.abs_diff(end_s).min(own_s.abs_diff(next_end_s)) >= SHORTEST_DAY_S;
        if own_s > furthest_s || is_current && (own_s < end_s || is_other_day) {
            end_s
        } else if is_current && has_boundaries {
            // A new time zone never shortens a window. Servers that still lack it must not lengthen that again.
            own_s.max(next_end_s)
        } else {
            own_s
        }
    }
}

impl Window {
    /// Returns the counter that applies at a time. A running window follows a change of the calendar only if the
    /// `period` is current, which that of a refund or a settlement need not be.
    #[inline]
    pub(crate) fn settled(self, period: Period, is_current: bool, unix: Duration) -> Self {
        let (_, end_s) = period.around(unix.as_secs());
        if self.end_s == end_s {
            self
        } else if self.end_s <= unix.as_secs() {
            Self { count: 0, end_s }
        } else {
            Self {
                end_s: period.moved_end_s(self.end_s, end_s, is_current),
                ..self
            }
        }
    }

    pub(crate) fn time_left(self, unix: Duration) -> Duration {
        Duration::from_secs(self.end_s).saturating_sub(unix)
    }

    /// Returns true for two counts of one window. Their ends differ if only one has followed a change of the calendar.
    pub(crate) fn is_same_as(self, other: Self, unix: Duration) -> bool {
        self.end_s == other.end_s || self.time_left(unix).min(other.time_left(unix)) > MIN_OVERLAP
    }

    /// Returns the sum of two counts of one window, or else the later window.
    pub(crate) fn merged(self, other: Self, unix: Duration) -> Self {
        if self.is_same_as(other, unix) {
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
    fn a_debt_from_before_a_change_of_the_calendar_is_added() {
        let moved = Window {
            count: 900,
            end_s: 17 * DAY_S,
        };
        let debt = Window {
            count: 3,
            end_s: 31 * DAY_S,
        };
        assert_eq!(
            moved.merged(debt, Duration::ZERO),
            Window {
                count: 903,
                ..moved
            }
        );
        assert_eq!(
            moved.merged(debt, Duration::from_secs(moved.end_s - 1)),
            debt
        );
    }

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
