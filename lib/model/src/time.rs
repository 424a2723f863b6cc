//! Instants on the boot clock, and conversions of times.

use core::{
    fmt,
    ops::{Add, Sub},
    time::Duration,
};

use serde::{Deserialize, Serialize};

/// The longest period of a rate or a quota. A longer one is refused, in files and in stored overrides.
pub const LONGEST_PERIOD: Duration = Duration::from_secs(31 * 86_400);

/// An instant on one host's `CLOCK_BOOTTIME`, in nanoseconds since that host booted.
///
/// The boot clock counts suspended time and never steps, so a lease measured on it does not outlive
/// a suspend. Instants of two hosts cannot be compared: a message with an instant also names the
/// host and the incarnation.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
#[serde(transparent)]
pub struct Nanos(pub u64);

impl Nanos {
    /// The boot of the host.
    pub const ZERO: Self = Self(0);
    /// An expiry that never comes: later than every instant that a host reaches.
    pub const NEVER: Self = Self(u64::MAX);

    /// Returns the time from `earlier` to `self`, or zero if `earlier` is later.
    #[must_use]
    pub const fn saturating_since(self, earlier: Self) -> Duration {
        Duration::from_nanos(self.0.saturating_sub(earlier.0))
    }

    /// Returns `self + duration`, at most [`Nanos::NEVER`].
    #[must_use]
    pub const fn saturating_add(self, duration: Duration) -> Self {
        Self(self.0.saturating_add(nanos_of(duration)))
    }
}

impl Add<Duration> for Nanos {
    type Output = Self;

    fn add(self, duration: Duration) -> Self {
        self.saturating_add(duration)
    }
}

impl Sub for Nanos {
    type Output = Duration;

    fn sub(self, earlier: Self) -> Duration {
        self.saturating_since(earlier)
    }
}

impl fmt::Display for Nanos {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{}.{:09}s",
            self.0 / 1_000_000_000,
            self.0 % 1_000_000_000
        )
    }
}

/// Converts a duration to whole milliseconds, saturating.
#[must_use]
pub fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

/// Converts a duration to nanoseconds, saturating after 584 years.
#[must_use]
pub const fn nanos_of(duration: Duration) -> u64 {
    let nanos = duration.as_nanos();
    if nanos > u64::MAX as u128 {
        u64::MAX
    } else {
        nanos as u64
    }
}

/// Returns the first day of the month that contains a day, and that of the next month. Days count from 1970.
///
/// Years begin in March here, so that a leap day is the last of its year. See Howard Hinnant, "chrono-Compatible
/// Low-Level Date Algorithms".
#[must_use]
pub fn month_of(day: u64) -> (u64, u64) {
    const DAYS_BEFORE_1970: u64 = 719_468;
    const DAYS_IN_400_YEARS: u64 = 146_097;
    let first_day = |month: u64| {
        let year = month / 12;
        year * 365 + year / 4 - year / 100 + year / 400 + (153 * (month % 12) + 2) / 5
    };
    let day = day + DAYS_BEFORE_1970;
    // The mean length of months finds this month or a neighbour.
    let mut month = day * 400 * 12 / DAYS_IN_400_YEARS + 1;
    while first_day(month) > day {
        month -= 1;
    }
    (
        first_day(month) - DAYS_BEFORE_1970,
        first_day(month + 1) - DAYS_BEFORE_1970,
    )
}

/// Seconds since 1970, which are formatted as in `2026-12-26T10:15:20`.
#[derive(Clone, Copy, Debug)]
pub struct Utc(pub u64);

impl fmt::Display for Utc {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        const SECONDS_PER_DAY: u64 = 86_400;
        let (year, month, day) = date(self.0 / SECONDS_PER_DAY);
        let second = self.0 % SECONDS_PER_DAY;
        let (hour, minute, second) = (second / 3_600, second / 60 % 60, second % 60);
        write!(
            f,
            "{year}-{month:02}-{day:02}T{hour:02}:{minute:02}:{second:02}"
        )
    }
}

/// Returns the year, month and day of a number of days since 1970.
fn date(days: u64) -> (u64, u64, u64) {
    // Counted from 1 March of the year 0, a leap day is the last of its year.
    let days = days + 719_468;
    let (centuries, day) = ((4 * days + 3) / 146_097, (4 * days + 3) % 146_097 / 4);
    let (years, day) = ((4 * day + 3) / 1_461, (4 * day + 3) % 1_461 / 4);
    let (months, day) = ((5 * day + 2) / 153, (5 * day + 2) % 153 / 5);
    (
        100 * centuries + years + months / 10,
        (months + 2) % 12 + 1,
        day + 1,
    )
}

/// Parses a duration as programs in Go write it, such as `1h30m` or `1.5s`. A negative one is refused.
#[must_use]
pub fn go_duration(text: &str) -> Option<Duration> {
    let is_numeric = |letter: char| letter.is_ascii_digit() || letter == '.';
    let mut rest = text.strip_prefix('+').unwrap_or(text);
    if rest == "0" {
        return Some(Duration::ZERO);
    }
    let mut nanoseconds = 0.0;
    loop {
        let (number, tail) = rest.split_at(rest.find(|letter| !is_numeric(letter))?);
        let (unit, tail) = tail.split_at(tail.find(is_numeric).unwrap_or(tail.len()));
        let unit = match unit {
            "ns" => 1.0,
            "us" | "µs" | "μs" => 1e3,
            "ms" => 1e6,
            "s" => 1e9,
            "m" => 60e9,
            "h" => 3_600e9,
            _ => return None,
        };
        nanoseconds += number.parse::<f64>().ok()? * unit;
        rest = tail;
        if rest.is_empty() {
            let fits = nanoseconds <= i64::MAX as f64;
            return fits.then(|| Duration::from_nanos((nanoseconds + 0.5) as u64));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_have_the_forms_of_go() {
        for (text, milliseconds) in [
            ("0", Some(0)),
            ("1h30m", Some(5_400_000)),
            ("1.5s", Some(1_500)),
            ("2m500ms", Some(120_500)),
            ("3000µs", Some(3)),
            ("10", None),
            ("1d", None),
            ("-1s", None),
            ("s", None),
            ("1h30", None),
            ("9999999h", None),
            ("", None),
        ] {
            let expected = milliseconds.map(Duration::from_millis);
            assert_eq!(go_duration(text), expected, "{text}");
        }
    }
}
