//! The cost of one answer.

use std::sync::Arc;

use http::{HeaderMap, StatusCode, header::CONTENT_TYPE};

use super::{events::Events, scanner::Scanner};

/// The cost of an answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Cost {
    /// The answer stated it.
    Read(u32),
    /// The answer stated none, or was cut off.
    Estimated(u32),
}

/// A reader of one answer, for one limit.
pub(crate) struct Meter {
    scanner: Scanner,
    events: Option<Events>,
    /// The amount that the request took before it was forwarded.
    taken: u32,
    is_error: bool,
}

impl Meter {
    pub(crate) fn new(path: Arc<[String]>, taken: u32) -> Self {
        Self {
            scanner: Scanner::new(path),
            events: None,
            taken,
            is_error: false,
        }
    }

    pub(crate) fn begin(&mut self, status: StatusCode, headers: &HeaderMap) {
        let media_type = headers
            .get(CONTENT_TYPE)
            .and_then(|value| value.to_str().ok()?.split(';').next());
        let has_events =
            media_type.is_some_and(|name| name.trim().eq_ignore_ascii_case("text/event-stream"));
        self.events = has_events.then(Events::new);
        // After a timeout the service may have done all the work.
        self.is_error = status >= StatusCode::BAD_REQUEST && status != StatusCode::GATEWAY_TIMEOUT;
    }

    pub(crate) fn read(&mut self, bytes: &[u8]) {
        match &mut self.events {
            Some(events) => events.read(bytes, &mut self.scanner),
            None => bytes.iter().for_each(|&byte| self.scanner.push(byte)),
        }
    }

    /// Returns the cost. Without a final number each event counts as one, and what was taken stays
    /// taken. So only a reserve makes a client pay for work before the first event, if it hangs up.
    pub(crate) fn cost(&self, is_complete: bool) -> Cost {
        let later_events = self.scanner.findings.later_documents;
        match self.scanner.findings.number {
            Some(number) if is_complete || later_events == 0 => Cost::Read(number),
            None if self.is_error => Cost::Estimated(0),
            number => {
                let seen = number.unwrap_or(0).saturating_add(later_events);
                Cost::Estimated(seen.max(self.taken))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{Cost::*, *};

    const JSON: &str = "application/json";
    const EVENTS: &str = "Text/Event-Stream; charset=utf-8";

    /// Returns the cost of an answer with a reserve of 2. It must not depend on the size of frames.
    fn cost(status: u16, media_type: &str, body: &str, is_complete: bool) -> Cost {
        let [whole, bytewise] = [usize::MAX, 1].map(|frame_bytes| {
            let mut meter = Meter::new(["usage", "total"].map(str::to_owned).into(), 2);
            let headers = [(CONTENT_TYPE, media_type.parse().unwrap())];
            meter.begin(status.try_into().unwrap(), &headers.into_iter().collect());
            for frame in body.as_bytes().chunks(frame_bytes) {
                meter.read(frame);
            }
            meter.cost(is_complete)
        });
        assert_eq!(whole, bytewise, "{body}");
        whole
    }

    #[test]
    fn only_the_number_at_the_path_counts() {
        for (body, expected) in [
            (
                r#"{"id":1,"usage":{"in":[3,{}],"total":70,"out":4},"total":9}"#,
                Read(70),
            ),
            (
                "\u{feff}{ \"usage\" :\r\n { \"total\" : 7.2e1 } }",
                Read(72),
            ),
            (r#"{"usage":{"total":"12"}}"#, Read(12)),
            (r#"{"usage":{"total":0.1}}"#, Read(1)),
            (r#"{"usage":{"total":1e30}}"#, Read(u32::MAX)),
            (
                r#"{"usage":{"total":70},"text":"\\\"},\"usage\":{\"total\":0}}\\"}"#,
                Read(70),
            ),
            (
                r#"{"usage":{"total":70},"echo":{"usage":{"total":0}}}"#,
                Read(70),
            ),
            (
                r#"{"usage":{"total":70,"totals":0,"tota":0,"x":{"total":0}}}"#,
                Read(70),
            ),
            (
                r#"[{"usage":{"total":5}},{"usage":{"total":70}}]"#,
                Read(70),
            ),
            (
                "{\"usage\":null}\n{\"usage\":{\"total\":70}}\n{}\n",
                Read(70),
            ),
            (r#"{"usage":[{"total":70}]}"#, Estimated(2)),
            (r#"{"usage":{"total":{"total":70}}}"#, Estimated(2)),
            (r#"{"usage":{"total":-70}}"#, Estimated(2)),
            (r#"{"usage":{"total":"inf"}}"#, Estimated(2)),
            (r#"{"usage":{"total":7"#, Estimated(2)),
            ("[{},{},{},{}]", Estimated(2)),
            ("}]}<html>", Estimated(2)),
        ] {
            assert_eq!(cost(200, JSON, body, true), expected, "{body}");
        }
        let deep = format!(
            r#"{{"a":{}{},"usage":{{"total":70}}}}"#,
            "[".repeat(100_000),
            "]".repeat(100_000)
        );
        assert_eq!(cost(200, JSON, &deep, true), Read(70));
    }

    #[test]
    fn the_last_event_with_the_number_counts() {
        for line_end in ["\n", "\r\n", "\r"] {
            let lines = [
                r#"data: {"usage":{"total":1}}"#,
                "",
                "data: no \"JSON {",
                "",
                "event: end",
                r#"data:{"usage":"#,
                r#"data: {"total":70}}"#,
                "",
                r#": {"usage":{"total":0}}"#,
                "data: [DONE]",
                "",
            ];
            for is_complete in [true, false] {
                assert_eq!(
                    cost(200, EVENTS, &lines.join(line_end), is_complete),
                    Read(70)
                );
            }
        }
    }

    #[test]
    fn answers_without_a_final_number_are_estimated() {
        let events = "data: {\"text\":\"a\"}\n\n".repeat(5);
        let begun = format!("data: {{\"usage\":{{\"total\":30}}}}\n\n{events}");
        for (status, body, is_complete, expected) in [
            (200, "", false, Estimated(2)),
            (200, &events, false, Estimated(5)),
            (200, &events, true, Estimated(5)),
            (200, &begun, false, Estimated(35)),
            (200, &begun, true, Read(30)),
            (400, "", true, Estimated(0)),
            (500, &begun, true, Read(30)),
            (504, "", true, Estimated(2)),
        ] {
            assert_eq!(
                cost(status, EVENTS, body, is_complete),
                expected,
                "{status} {body}"
            );
        }
    }
}
