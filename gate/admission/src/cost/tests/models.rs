//! The responses of language models.

use super::{Call, Cost::*, EVENTS, FRAMES, JSON, events, frame, framings};

/// Responses of 1,234 tokens, with an empty line between them and a document on each line.
const RESPONSES: &str = r#"{"usage":{"prompt_tokens":1200,"completion_tokens":34,"total_tokens":1234,"prompt_tokens_details":{"cached_tokens":9}}}

{"choices":[{"delta":{"content":"\"}}],\"usage\":{\"total_tokens\":1}}"}}],"usage":null}
{"choices":[],"usage":{"prompt_tokens":1200,"completion_tokens":34}}

{"response":{"usage":null,"metadata":{"usage":"1"}}}
{"delta":"Hello"}
{"response":{"usage":{"input_tokens":1200,"output_tokens":34,"total_tokens":1234},"metadata":{"total_tokens":"1"}}}

{"usage":{"input_tokens":1200,"output_tokens":34},"content":[{"input":{"usage":{"input_tokens":1},"eval_count":9999}}]}

{"message":{"usage":{"input_tokens":50,"cache_creation_input_tokens":100,"cache_read_input_tokens":1000,"output_tokens":2}}}
{"delta":{"thinking":"Well"}}
{"usage":{"input_tokens":100,"cache_creation_input_tokens":null,"cache_read_input_tokens":0,"output_tokens":34}}
{"type":"message_stop"}

{"usage":{"input_tokens":9,"output_tokens":4,"iterations":[{"input_tokens":1191,"output_tokens":30},{"input_tokens":9,"output_tokens":4}]}}

{"usageMetadata":{"promptTokenCount":1200,"totalTokenCount":1200}}
{"usageMetadata":{"promptTokenCount":1200,"totalTokenCount":1234},"candidates":[{"content":{"parts":[{"text":"Hi"}]}}]}

{"usageMetadata":{"promptTokenCount":1200,"cachedContentTokenCount":900,"thoughtsTokenCount":30,"candidatesTokenCount":4}}

{"interaction":{"usage":{"total_tokens":1234}}}

{"response":"Hi","done":false}
{"response":"","context":[1,2],"prompt_eval_count":1200,"eval_count":34}

{"done":true,"eval_count":1234}

{"delta":{"text":"Hi???>>>"}}
{"usage":{"inputTokens":200,"cacheReadInputTokens":1000,"outputTokens":34,"totalTokens":1234}}

{"generation":"Hi"}
{"amazon-bedrock-invocationMetrics":{"inputTokenCount":200,"cacheWriteInputTokenCount":1000,"outputTokenCount":34}}"#;

#[test]
fn every_form_is_exact_in_every_framing_and_no_cut_avoids_the_prompt() {
    for response in RESPONSES.split("\n\n") {
        for (media_type, body) in framings(&response.lines().collect::<Vec<_>>()) {
            let call = Call::new(media_type);
            for is_complete in [true, false] {
                assert_eq!(
                    call.cost(&body, is_complete),
                    Read(1_234),
                    "{media_type}: {response}"
                );
            }
            for length in (0..body.len()).step_by(7) {
                let (Read(tokens) | Estimated(tokens)) = call.cost(&body[..length], false);
                assert!(
                    (1_000..1_300).contains(&tokens),
                    "{tokens} after {length} bytes of {media_type}: {response}"
                );
            }
        }
    }
}

#[test]
fn an_estimate_adds_the_parts_that_no_number_covers() {
    let start = r#"{"message":{"usage":{"input_tokens":500,"output_tokens":1}}}"#;
    let empty_start = r#"{"message":{"usage":{"input_tokens":0,"output_tokens":1}}}"#;
    let zeros = r#"{"usage":{"total_tokens":0}}"#;
    let only_prompt = r#"{"usageMetadata":{"promptTokenCount":7}}"#;
    let only_output = r#"{"usageMetadata":{"candidatesTokenCount":7}}"#;
    let text = &*format!(r#"{{"delta":{{"text":"{}"}}}}"#, "word".repeat(50));
    for (documents, expected) in [
        (&[][..], 1_000),
        (&[r#"{"status":"queued","usage":null}"#], 1_001),
        (&[text, text], 1_100),
        (&[start, text], 551),
        (&[start, "{}", "{}"], 504),
        (&[empty_start, text], 1_051),
        (&[zeros, text, zeros], 1_050),
        (&[text, only_prompt], 57),
        (&[text, only_output], 1_007),
    ] {
        for (media_type, body) in framings(documents)
            .into_iter()
            .filter(|(name, _)| *name != JSON)
        {
            for is_complete in [true, false] {
                assert_eq!(
                    Call::new(media_type).cost(&body, is_complete),
                    Estimated(expected),
                    "{media_type}: {documents:?}"
                );
            }
        }
    }
    assert_eq!(
        Call::new(EVENTS).cost(events(&[start]), false),
        Estimated(502)
    );
    assert_eq!(Call::new(JSON).cost(only_prompt, true), Read(7));
    assert_eq!(Call::new(JSON).cost(zeros, true), Read(0));
}

#[test]
fn a_total_that_equals_the_prompt_covers_no_output() {
    let text = format!(r#""delta":"{}""#, "word".repeat(50));
    for usage in [
        r#""usageMetadata":{"promptTokenCount":10,"totalTokenCount":10}"#,
        r#""usageMetadata":{"totalTokenCount":10,"promptTokenCount":6,"thoughtsTokenCount":4}"#,
        r#""usage":{"completion_tokens":0,"prompt_tokens":10,"total_tokens":10}"#,
    ] {
        let document = format!("{{{text},{usage}}}");
        for (media_type, body) in framings(&[&*document; 3]) {
            assert_eq!(
                Call::new(media_type).cost(body, false),
                Estimated(160),
                "{media_type}: {usage}"
            );
        }
    }
}

#[test]
fn the_head_of_a_whole_response_can_state_the_tokens() {
    let cached = r#"{"usage":{"input_tokens":30,"cache_read_input_tokens":100,"output_tokens":4}}"#;
    for (media_type, body, expected) in [
        (JSON, "{", Read(34)),
        (JSON, cached, Read(134)),
        (FRAMES, "", Estimated(1_000)),
    ] {
        let mut call = Call::new(media_type);
        call.headers
            .push(("x-amzn-bedrock-input-token-count", "30"));
        call.headers
            .push(("x-amzn-bedrock-output-token-count", "4"));
        assert_eq!(call.cost(body, false), expected);
    }
}

#[test]
fn compression_hides_no_prompt() {
    for (coding, request_bytes, expected) in [
        ("Identity", 400, 100),
        ("UTF-8", 400, 100),
        ("gzip", 400, 102_400),
        ("br", 9_000, 250_000),
        ("zstd", 300_000, 300_000),
    ] {
        let call = Call {
            request_headers: vec![("content-encoding", coding)],
            request_bytes,
            ..Call::new(JSON)
        };
        assert_eq!(call.cost("", false), Estimated(expected));
        assert_eq!(call.cost(r#"{"eval_count":7}"#, true), Read(7));
    }
}

#[test]
fn bare_text_and_unreadable_bodies_lower_no_cost() {
    let cheap = r#"{"usage":{"total_tokens":1}}"#;
    assert_eq!(Call::new("text/plain").cost(cheap, true), Estimated(1_000));
    let mut compressed = Call::new(JSON);
    compressed.headers.push(("content-encoding", "gzip"));
    assert_eq!(compressed.cost(cheap, true), Estimated(1_000));
    let misaligned = [vec![0; 12], frame(cheap)].concat();
    assert_eq!(Call::new(FRAMES).cost(misaligned, true), Estimated(1_000));
}

#[test]
fn only_a_timeout_costs_the_prompt_among_errors() {
    for (status, expected) in [(400, 0), (429, 0), (502, 0), (504, 1_000)] {
        assert_eq!(
            Call {
                status,
                ..Call::new(JSON)
            }
            .cost("", true),
            Estimated(expected)
        );
    }
}
