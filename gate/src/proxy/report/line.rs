//! One line of the access log: a JSON object.

use std::{
    io::Write as _,
    time::{Duration, SystemTime},
};

use serde::Serialize;

use crate::utc::Utc;

/// Room for a common line.
const EXPECTED_BYTES: usize = 384;

pub(crate) struct Line(Vec<u8>);

impl Line {
    /// Begins the line of a request that arrives now.
    pub(crate) fn begin() -> Self {
        Self::at(SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default())
    }

    fn at(unix: Duration) -> Self {
        let mut text = Vec::with_capacity(EXPECTED_BYTES);
        let _ = write!(
            text,
            r#"{{"time":"{}.{:03}Z""#,
            Utc(unix.as_secs()),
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
