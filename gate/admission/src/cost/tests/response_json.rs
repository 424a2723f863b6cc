//! Paths, sums and alternatives.

use super::{
    Call,
    Cost::{self, *},
    EVENTS, JSON, events,
};

/// Returns the cost at `usage.total`, for a request without a body.
fn cost(status: u16, media_type: &'static str, body: &str, is_complete: bool) -> Cost {
    let call = Call {
        status,
        request_bytes: 0,
        ..Call::with_sums(media_type, &["usage.total"])
    };
    call.cost(body, is_complete)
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

#[test]
fn the_first_alternative_with_all_its_numbers_counts() {
    let call = Call::with_sums(EVENTS, &["all", "in+all.out", "all.out+all.out"]);
    for (documents, expected) in [
        (
            &[r#"{"all":5}"#, r#"{"in":10,"all":{"out":20}}"#][..],
            Read(5),
        ),
        (
            &[r#"{"in":10,"all":{"out":1}}"#, r#"{"all":{"out":20}}"#],
            Read(30),
        ),
        (&[r#"{"in":0.25,"all":{"out":0.5}}"#], Read(1)),
        (&[r#"{"in":1e308,"all":{"out":1e308}}"#], Read(u32::MAX)),
        (&[r#"{"in":null,"all":{"out":20}}"#], Read(40)),
        (&[r#"{"all":0}"#], Read(0)),
        (&[r#"{"in":10}"#, "{}"], Estimated(1_001)),
    ] {
        assert_eq!(
            call.cost(events(documents), true),
            expected,
            "{documents:?}"
        );
    }
    assert_eq!(
        call.cost(events(&[r#"{"all":0}"#; 3]), false),
        Estimated(1_003)
    );
}
