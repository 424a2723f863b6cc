//! One line of the access log: a JSON object.

use std::{cell::RefCell, net::IpAddr, time::Duration};

use serde::Serialize;
use weir_fields::text::{Append as _, append_json, append_json_value};
use weir_model::time::Utc;
use weir_system::unix_time;

/// Room for a common line.
const EXPECTED_BYTES: usize = 384;

thread_local! {
    /// A second since 1970, and the start of its lines.
    static START: RefCell<(Option<u64>, String)> = RefCell::default();
}

pub(crate) struct Line(String);

impl Line {
    /// Begins the line of a request that arrives now.
    pub(crate) fn begin() -> Self {
        Self::at(unix_time())
    }

    fn at(unix: Duration) -> Self {
        let mut line = Self(String::with_capacity(EXPECTED_BYTES));
        START.with_borrow_mut(|(second, start)| {
            if second.replace(unix.as_secs()) != *second {
                *start = format!(r#"{{"time":"{}"#, Utc(unix.as_secs()));
            }
            line.0.push_str(start);
        });
        line.append_thousandths(unix.subsec_millis());
        line.0.push_str("Z\"");
        line
    }

    /// Adds any value. The methods for the fields of every line are faster.
    pub(crate) fn add(&mut self, key: &'static str, value: impl Serialize) {
        append_json_value(self.key(key), &value);
    }

    #[inline]
    pub(crate) fn add_text(&mut self, key: &'static str, text: &str) {
        append_json(self.key(key), text);
    }

    #[inline]
    pub(crate) fn add_number(&mut self, key: &'static str, number: u64) {
        self.key(key).number(number);
    }

    pub(crate) fn add_address(&mut self, key: &'static str, address: IpAddr) {
        self.key(key).text("\"").address(address).text("\"");
    }

    /// Adds a time in milliseconds, with one to three decimals.
    pub(crate) fn add_milliseconds(&mut self, key: &'static str, time: Duration) {
        self.key(key).number(time.as_millis() as u64);
        self.append_thousandths(time.subsec_micros() % 1_000);
        while self.0.ends_with('0') && !self.0.ends_with(".0") {
            self.0.pop();
        }
    }

    #[inline]
    fn key(&mut self, key: &'static str) -> &mut String {
        self.0.text(",\"").text(key).text("\":")
    }

    fn append_thousandths(&mut self, count: u32) {
        self.0
            .text(".")
            .text(&itoa::Buffer::new().format(1_000 + count)[1..]);
    }

    pub(super) fn append_to(&self, lines: &mut Vec<u8>) {
        lines.extend_from_slice(self.0.as_bytes());
        lines.extend_from_slice(b"}\n");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_are_written_like_any_other_number() {
        for micros in (0..2_100).chain([10_000, 86_400_000_050]) {
            let [mut fast, mut general] = [Duration::ZERO; 2].map(Line::at);
            fast.add_milliseconds("ms", Duration::from_micros(micros));
            general.add("ms", micros as f64 / 1e3);
            assert_eq!(fast.0, general.0);
        }
    }

    #[test]
    fn times_are_in_utc_and_texts_stay_texts() {
        for (unix_ms, time) in [
            (0, "1970-01-01T00:00:00.000Z"),
            (951_868_799_999, "2000-02-29T23:59:59.999Z"),
            (1_798_761_599_007, "2026-12-31T23:59:59.007Z"),
            (4_107_542_400_000, "2100-03-01T00:00:00.000Z"),
        ] {
            let (mut line, mut text) = (Line::at(Duration::from_millis(unix_ms)), Vec::new());
            line.add_text("customer", "\"}\n");
            line.append_to(&mut text);
            let expected = format!("{{\"time\":\"{time}\",\"customer\":\"\\\"}}\\n\"}}\n");
            assert_eq!(String::from_utf8(text), Ok(expected));
        }
    }

    #[test]
    fn characters_that_change_the_direction_are_escaped() {
        let text = "é\u{202e}a\u{2066}";
        let mut line = Line(String::new());
        line.add_text("text", text);
        line.add("list", [text]);
        assert_eq!(
            line.0,
            r#","text":"é\u202ea\u2066","list":["é\u202ea\u2066"]"#
        );
    }
}
