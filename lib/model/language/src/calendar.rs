//! The days and months of quotas that have a time zone, or whose months begin on a customer's own day.

use jiff::{Timestamp, ToSpan as _, civil::Date, tz::TimeZone};
use weir_model::requests::{RequestLimit, Window};

use crate::time_zone;

/// The calendar of one limit.
#[derive(Clone, Debug)]
pub struct Calendar(Option<TimeZone>);

impl Calendar {
    /// Returns the calendar of a checked limit.
    #[must_use]
    pub fn of(limit: &RequestLimit) -> Self {
        Self(
            limit
                .time_zone
                .as_ref()
                .and_then(|name| time_zone::named(name).ok()),
        )
    }

    /// Returns true if the limit has a time zone.
    #[must_use]
    pub const fn has_zone(&self) -> bool {
        self.0.is_some()
    }

    /// Returns the start and the end of the window that contains a time, and the end of the next one. All are seconds
    /// since the Unix epoch. Returns `None` if neither a time zone nor `month_starts` applies to the window.
    #[must_use]
    pub fn boundaries(
        &self,
        window: Window,
        month_starts: Option<u8>,
        unix_s: u64,
    ) -> Option<[u64; 3]> {
        static UTC: TimeZone = TimeZone::UTC;
        let zone = match (&self.0, window) {
            (Some(zone), _) if window.follows_calendar() => zone,
            (None, Window::CalendarMonth) if month_starts.is_some() => &UTC,
            _ => return None,
        };
        let today = zone
            .to_datetime(Timestamp::from_second(unix_s.try_into().ok()?).ok()?)
            .date();
        let boundary = |offset: i64| {
            let day = match window {
                Window::CalendarMonth => day_of_month(
                    today.checked_add(offset.months()).ok()?,
                    month_starts.unwrap_or(1),
                )?,
                Window::Seconds(_) => today.checked_add(offset.days()).ok()?,
            };
            // A day without a midnight begins when the clocks have changed, and one with two at the first.
            u64::try_from(zone.to_timestamp(day.into()).ok()?.as_second()).ok()
        };
        let [first, second] = [boundary(0)?, boundary(1)?];
        Some(if unix_s < first {
            [boundary(-1)?, first, second]
        } else {
            [first, second, boundary(2)?]
        })
    }
}

/// Returns a day in the month of a date, or the last one of a shorter month.
fn day_of_month(date: Date, day: u8) -> Option<Date> {
    Date::new(
        date.year(),
        date.month(),
        day.cast_signed().min(date.days_in_month()),
    )
    .ok()
}
