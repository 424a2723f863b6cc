//! The times in a gate's logs.

use std::time::Duration;

use serde::Deserialize;

/// A time in UTC.
#[derive(Clone, Copy, Default, Deserialize, PartialEq, Eq, PartialOrd, Ord)]
#[serde(try_from = "String")]
pub(crate) struct Time {
    pub(crate) since_epoch: Duration,
    /// Months since the year 0.
    pub(crate) month: u64,
}

impl TryFrom<String> for Time {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        Self::parse(&text).ok_or("expected a time like 2026-12-25T22:03:16.123Z")
    }
}

impl Time {
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let utc = text
            .strip_suffix('Z')
            .or_else(|| text.strip_suffix("+00:00"))?;
        let (minutes, seconds) = utc.rsplit_once(':')?;
        let numbers = minutes
            .split(['-', 'T', ':'])
            .map(|part| part.parse::<u16>().ok().map(u64::from));
        let numbers: Vec<u64> = numbers.collect::<Option<_>>()?;
        let [
            year @ 1970..=9999,
            month @ 1..=12,
            day @ 1..=31,
            hour,
            minute,
        ] = numbers[..]
        else {
            return None;
        };
        // Years that begin in March have their leap day at the end.
        let months = year * 12 + month - 3;
        let (years, months_in_year) = (months / 12, months % 12);
        let leap_days = years / 4 - years / 100 + years / 400;
        let days = years * 365 + leap_days + (153 * months_in_year + 2) / 5 + day - 719_469;
        let seconds = Duration::try_from_secs_f64(seconds.parse().ok()?).ok()?;
        let since_epoch = Duration::from_secs(((days * 24 + hour) * 60 + minute) * 60);
        Some(Self {
            since_epoch: since_epoch.checked_add(seconds)?,
            month: months + 2,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_count_from_the_epoch() {
        for (text, expected_ms) in [
            ("1970-01-01T00:00:00Z", Some(0)),
            ("1970-01-01T00:00:01+00:00", Some(1_000)),
            ("2024-02-29T23:59:59.5Z", Some(1_709_251_199_500)),
            ("2026-12-25T22:03:16.125Z", Some(1_798_236_196_125)),
            ("2026-13-25T22:03:16Z", None),
            ("2026-12-25T22:03:16+01:00", None),
        ] {
            let found = Time::parse(text).map(|time| time.since_epoch.as_millis());
            assert_eq!(found, expected_ms, "{text}");
        }
    }
}
