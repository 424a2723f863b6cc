//! One line of the access log: a JSON object.

use std::{
    io::Write as _,
    time::{Duration, SystemTime},
};

use serde::Serialize;

/// Room for a common line.
const EXPECTED_BYTES: usize = 384;
const SECONDS_PER_DAY: u64 = 86_400;

pub(crate) struct Line(Vec<u8>);

impl Line {
    /// Begins the line of a request that arrives now.
    pub(crate) fn begin() -> Self {
        Self::at(SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default())
    }

    fn at(unix: Duration) -> Self {
        let (year, month, day) = date(unix.as_secs() / SECONDS_PER_DAY);
        let second = unix.as_secs() % SECONDS_PER_DAY;
        let (hour, minute, second) = (second / 3_600, second / 60 % 60, second % 60);
        let mut text = Vec::with_capacity(EXPECTED_BYTES);
        let _ = write!(
            text,
            r#"{{"time":"{year}-{month:02}-{day:02}T{hour:02}:{minute:02}:{second:02}.{:03}Z""#,
            unix.subsec_millis()
        );
        Self(text)
    }

    pub(crate) fn add(&mut self, key: &'static str, value: impl Serialize) {
        for part in [",\"", key, "\":"] {
            self.0.extend_from_slice(part.as_bytes());
        }
        // Texts and numbers always fit into memory.
        let _ = serde_json::to_writer(&mut self.0, &value);
    }

    pub(super) fn append_to(&self, lines: &mut Vec<u8>) {
        lines.extend_from_slice(&self.0);
        lines.extend_from_slice(b"}\n");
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_in_utc_and_texts_stay_texts() {
        for (unix_ms, time) in [
            (0, "1970-01-01T00:00:00.000Z"),
            (951_868_799_999, "2000-02-29T23:59:59.999Z"),
            (1_798_761_599_007, "2026-12-31T23:59:59.007Z"),
            (4_107_542_400_000, "2100-03-01T00:00:00.000Z"),
        ] {
            let (mut line, mut text) = (Line::at(Duration::from_millis(unix_ms)), Vec::new());
            line.add("customer", "\"}\n");
            line.append_to(&mut text);
            let expected = format!("{{\"time\":\"{time}\",\"customer\":\"\\\"}}\\n\"}}\n");
            assert_eq!(String::from_utf8(text), Ok(expected));
        }
    }
}
