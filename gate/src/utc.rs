//! Times in logs.

use std::fmt;

const SECONDS_PER_DAY: u64 = 86_400;

/// Seconds since 1970, which are formatted as in `2026-12-26T10:15:20`.
pub(crate) struct Utc(pub(crate) u64);

impl fmt::Display for Utc {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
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
