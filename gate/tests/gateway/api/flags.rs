//! Bad input to `/v1/track` and to the evaluation of flags.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use super::{HEADERS, TOKEN, post, start, with_token};
use crate::gateway::support::{Client, Reply, body, request};

const FLAGS: &str = "version = 2\nflag = [{ name = 'checkout', value = 'classic' }]";
const TRACK: &str = "/v1/track";
const ALL: &str = "/ofrep/v1/evaluate/flags";
const ONE: &str = "/ofrep/v1/evaluate/flags/checkout";
const OUTCOME: &str = r#"{"event":"purchase","user":"u17","amount":49.9}"#;
const CONTEXT: &str = r#"{"context":{"targetingKey":"u17","tags":[1,"\u00e9"]}}"#;
/// Each path with a valid body and its status.
const CALLS: [(&str, &str, u16); 3] = [
    (TRACK, OUTCOME, 202),
    (ONE, CONTEXT, 200),
    (ALL, CONTEXT, 200),
];

async fn send(client: &mut Client, path: &str, bytes: impl AsRef<[u8]>) -> Reply {
    let call = request("POST", path, &HEADERS, "").map(|_| body(bytes.as_ref().to_vec()));
    client.send(call).await
}

/// Checks that a call was refused with this cause, or accepted if there is none.
#[track_caller]
fn assert_cause(reply: &Reply, cause: Option<&str>, sent: &str) {
    let is_right = match cause {
        Some(cause) => reply.status == 400 && reply.body.contains(cause),
        None => matches!(reply.status, 200 | 202),
    };
    assert!(is_right, "{sent:.99}: expected {cause:?}, found {reply:?}");
}

#[tokio::test]
async fn a_name_is_a_whole_number_or_has_1_to_256_bytes() {
    let gate = start(FLAGS).await;
    let mut client = Client::http1(gate.api_http()).await;
    for (name, cause) in [
        (json!("x"), None),
        (json!("x".repeat(256)), None),
        (json!("é".repeat(128)), None),
        (json!("\0\n\""), None),
        (json!(u64::MAX), None),
        (json!(17.0), None),
        (json!(""), Some("0 bytes, expected 1 to 256")),
        (json!("x".repeat(257)), Some("257 bytes")),
        (json!("é".repeat(129)), Some("258 bytes")),
        (json!(1.5), Some("whole number")),
        (json!(1e20), Some("whole number")),
        (json!(true), Some("whole number")),
        (json!(["u17"]), Some("whole number")),
        (json!({ "id": 17 }), Some("whole number")),
    ] {
        for (path, call) in [
            (TRACK, json!({ "event": name, "user": "u17" })),
            (TRACK, json!({ "event": "purchase", "user": name })),
            (ONE, json!({ "context": { "targetingKey": name } })),
            (ALL, json!({ "context": { "targetingKey": name } })),
        ] {
            let sent = call.to_string();
            let cause = cause.filter(|_| path == TRACK || name != "");
            assert_cause(&send(&mut client, path, &sent).await, cause, &sent);
        }
    }
}

#[tokio::test]
async fn an_outcome_needs_known_keys_and_a_finite_amount_that_is_not_negative() {
    let gate = start(FLAGS).await;
    let mut client = Client::http1(gate.api_http()).await;
    let amount = |text| OUTCOME.replace("49.9", text);
    let third_key = |key| OUTCOME.replace("amount", key);
    for (sent, cause) in [
        (amount("0"), None),
        (amount("-0.0"), None),
        (amount("1e308"), None),
        (amount("null"), None),
        (amount(r#""49.90""#), None),
        (amount("-0.01"), Some("`amount` must")),
        (amount(r#""-1""#), Some("`amount` must")),
        (amount(r#""NaN""#), Some("`amount` must")),
        (amount(r#""inf""#), Some("`amount` must")),
        (amount(r#""49,90""#), Some("`amount` must")),
        (amount("[1]"), Some("`amount` must")),
        (amount("1e999"), Some("out of range")),
        (amount("NaN"), Some("not JSON")),
        (third_key("value"), Some("unknown field `value`")),
        (third_key(r"us\u0065r"), Some("duplicate field `user`")),
        (r#"{"user":"u17"}"#.into(), Some("no `event`")),
        (r#"{"event":"a","user":null}"#.into(), Some("no `user`")),
        (r#"["purchase","u17",1]"#.into(), Some("is a list")),
        (String::new(), Some("not JSON")),
    ] {
        assert_cause(&send(&mut client, TRACK, &sent).await, cause, &sent);
    }
}

#[tokio::test]
async fn a_context_is_optional_and_its_errors_have_the_codes_of_the_protocol() {
    const INVALID: Option<&str> = Some("INVALID_CONTEXT");
    let gate = start(FLAGS).await;
    let mut client = Client::http1(gate.api_http()).await;
    for (sent, code) in [
        ("", None),
        ("{}", None),
        (r#"{"context":null}"#, None),
        (r#"{"context":{"targetingKey":null,"a":{}},"b":1}"#, None),
        ("{", Some("PARSE_ERROR")),
        ("17", Some("PARSE_ERROR")),
        (r#"{"context":{"targetingKey":""}}"#, None),
        (r#"{"context":"u17"}"#, INVALID),
        (r#"{"context":["u17"]}"#, INVALID),
        (r#"{"targetingKey":"u17"}"#, INVALID),
        (r#"{"targetingKey":"u17","context":{}}"#, INVALID),
        (r#"{"context":{},"context":{}}"#, INVALID),
        (
            r#"{"context":{"targetingKey":1,"targetingKey":2}}"#,
            INVALID,
        ),
    ] {
        for (path, key) in [(ONE, Some("checkout")), (ALL, None)] {
            let reply = send(&mut client, path, sent).await;
            assert_cause(&reply, code, sent);
            assert_eq!(reply.json()["key"].as_str(), key, "{sent}");
        }
    }
}

#[tokio::test]
async fn a_body_is_one_object_of_bounded_size_and_depth() {
    let gate = start(FLAGS).await;
    for (path, valid, _) in CALLS {
        let mut client = Client::http1(gate.api_http()).await;
        for (sent, cause) in [
            (format!("\u{feff}{valid}\r\n"), None),
            (format!("{valid:16384}"), None),
            (format!("\u{feff} [{valid}]"), Some("is a list")),
            ("null".into(), Some("expected an object")),
            (valid.repeat(2), Some("trailing characters")),
            (valid.replace("u17", r"\ud800"), Some("not JSON")),
            (
                valid.replace("\"u17\"", &"[".repeat(9_000)),
                Some("recursion limit"),
            ),
        ] {
            assert_cause(&send(&mut client, path, &sent).await, cause, &sent);
        }
        let reply = send(&mut client, path, format!("{valid:16385}")).await;
        assert_eq!(reply.status, 413, "{path}");
    }
}

#[tokio::test]
async fn the_name_of_a_flag_is_decoded_and_must_match_exactly() {
    let gate = start(FLAGS).await;
    for (rest, status, key) in [
        ("/check%6Fut?a=b", 200, Some("checkout")),
        ("/Checkout", 404, Some("Checkout")),
        ("/checkout/", 404, Some("checkout/")),
        ("/%22%00%ff%", 404, Some("\"\0\u{fffd}%")),
        ("/", 404, Some("")),
        ("checkout", 404, None),
    ] {
        let reply = post(gate.api_http(), &format!("{ALL}{rest}"), CONTEXT).await;
        assert_eq!((reply.status, reply.json()["key"].as_str()), (status, key));
    }
}

#[tokio::test]
async fn only_the_tag_of_the_current_values_gets_304() {
    let gate = start(FLAGS).await;
    let first = post(gate.api_http(), ALL, CONTEXT).await;
    let tag = first.header("etag").unwrap();
    let mut client = Client::http1(gate.api_http()).await;
    let mut status = async |known: &str| {
        let headers = [HEADERS[0], HEADERS[1], ("if-none-match", known)];
        client
            .send(request("POST", ALL, &headers, CONTEXT))
            .await
            .status
    };
    for (known, expected) in [
        (tag, 304),
        (&format!("\"other\", W/{tag}"), 304),
        (&tag[..9], 200),
        ("", 200),
        ("é", 200),
    ] {
        assert_eq!(status(known).await, expected, "{known}");
    }
    gate.apply(&FLAGS.replace("classic", "short")).await;
    assert_eq!(status(tag).await, 200);
}

#[tokio::test]
async fn the_guards_of_the_port_apply_and_a_preflight_is_refused() {
    let (open, guarded) = tokio::join!(start(FLAGS), with_token(FLAGS).start());
    let [local, json] = HEADERS;
    let text = ("content-type", "text/plain");
    let origin = ("origin", "https://example.net");
    let credential = format!("Bearer {TOKEN}");
    let token = ("authorization", credential.as_str());
    for (path, valid, success) in CALLS {
        for (gate, method, headers, status) in [
            (&open, "POST", [local, json], success),
            (&open, "POST", [("host", "example.net"), json], 403),
            (&open, "POST", [local, text], 415),
            (&open, "POST", [local, origin], 415),
            (&open, "GET", [local, json], 405),
            (&open, "OPTIONS", [local, origin], 405),
            (&guarded, "POST", [token, json], success),
            (&guarded, "POST", [local, json], 401),
            (&guarded, "POST", [("authorization", "Bearer x"), json], 401),
            (&guarded, "POST", [token, text], 415),
        ] {
            let mut client = Client::http1(gate.api_http()).await;
            let reply = client.send(request(method, path, &headers, valid)).await;
            assert_eq!(reply.status, status, "{method} {path} {headers:?}");
            assert_eq!(reply.header("access-control-allow-origin"), None);
        }
    }
}

/// Replaces, inserts or removes up to three bytes.
fn mutate(valid: &str, seed: u64) -> Vec<u8> {
    let mut random = fastrand::Rng::with_seed(seed);
    let mut bytes = valid.as_bytes().to_vec();
    for _ in 0..=seed % 3 {
        let index = random.usize(..bytes.len());
        let byte = random.choice(*b"aeu019.-\"\\,:[]{} \0\xff").unwrap();
        match random.u8(..3) {
            0 => bytes[index] = byte,
            1 => bytes.insert(index, byte),
            _ => _ = bytes.remove(index),
        }
    }
    bytes
}

/// Returns true if a mutated body is still valid, according to a general parser.
fn is_valid(path: &str, bytes: &[u8]) -> bool {
    let call: Value = serde_json::from_slice(bytes).unwrap_or_default();
    let is_name = |value: &Value| value.is_i64() || (value.is_string() && value != "");
    if path == TRACK {
        return is_name(&call["event"])
            && is_name(&call["user"])
            && call["amount"].as_f64() >= Some(0.0);
    }
    call.is_object()
        && call
            .pointer("/context/targetingKey")
            .is_none_or(|key| is_name(key) || key == "")
}

#[tokio::test]
async fn a_mutated_body_is_accepted_only_if_it_is_valid_and_leaves_the_connection_open() {
    let gate = start(FLAGS).await;
    let mut client = Client::http1(gate.api_http()).await;
    for (path, valid, success) in CALLS {
        let mut statuses = BTreeSet::new();
        for seed in 0..1_000 {
            let bytes = mutate(valid, seed);
            let reply = send(&mut client, path, &bytes).await;
            let expected = if is_valid(path, &bytes) { success } else { 400 };
            assert!(
                reply.status == expected && serde_json::from_str::<Value>(&reply.body).is_ok(),
                "{path}, seed {seed}, {}: {reply:?}",
                bytes.escape_ascii()
            );
            statuses.insert(reply.status);
        }
        assert_eq!(statuses, BTreeSet::from([success, 400]));
    }
}
