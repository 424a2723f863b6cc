//! The HTTP port: bodies, guards and bounds.

use serde_json::json;
use tokio::{io::AsyncWriteExt as _, sync::watch, task::JoinSet};

use super::{HEADERS, SMS, TOKEN, post, start, with_token};
use crate::gateway::support::{Client, Gate, Raw, request, until};

const CALL: &str = r#"{"action":"summarize"}"#;
const HEAD: &str =
    "POST /v1/take HTTP/1.1\r\nhost: localhost\r\ncontent-type: application/json\r\n";
const ALLOWED: &str = r#"weir_action_calls_total{verdict="allowed"}"#;

fn raw_call(body: &str) -> String {
    format!("{HEAD}content-length: {}\r\n\r\n{body}", body.len())
}

#[tokio::test]
async fn all_spellings_of_a_value_share_a_counter_and_a_refusal_is_no_error() {
    let gate = start(SMS).await;
    let take = async |body| post(gate.api_http(), "/v1/take", body).await;
    let first = take(r#"{"action":"sms","phone":"100"}"#).await;
    let expected =
        r#"{"allowed":true,"remaining":1,"wait_ms":0,"limit":"phone","reason":"","ticket":""}"#;
    assert_eq!(first.body.trim_end(), expected);
    assert!(
        first
            .header("ratelimit")
            .unwrap()
            .starts_with("\"phone\";r=1")
    );
    let second = take(r#"{"phone":100,"cost":1.0,"hold":null,"action":"sms"}"#).await;
    assert_eq!(second.json()["allowed"], true);
    for body in [
        r#"{"action":"sms","phone":1e2,"cost":"1"}"#,
        r#"{"action":"sms","ph\u006fne":"\u003100"}"#,
        "\u{feff}{\r\n\t\"action\": \"sms\",\r\n\t\"phone\": \"100\"\r\n}\r\n",
    ] {
        let reply = take(body).await;
        assert_eq!(
            (reply.status, &reply.json()["reason"]),
            (200, &json!("over_limit")),
            "{body}"
        );
    }
}

#[tokio::test]
async fn a_wrong_body_is_explained_counts_nothing_and_leaves_the_connection_open() {
    let gate = start(SMS).await;
    let mut client = Client::http1(gate.api_http()).await;
    let sms = |rest: &str| format!(r#"{{"action":"sms",{rest}}}"#);
    let many: Vec<_> = (0..99).map(|key| format!("\"{key}\":null")).collect();
    for (body, cause) in [
        (String::new(), "not JSON"),
        ("action=sms".into(), "not JSON"),
        (CALL.repeat(2), "trailing characters"),
        (format!("[{CALL}]"), "expected one object"),
        (r#"{"action":null}"#.into(), "no `action`"),
        (r#"{"action":"smss"}"#.into(), "unknown action"),
        (sms(r#""phone":null"#), "missing"),
        (sms(r#""phone":true"#), "for `phone`"),
        (sms(r#""phone":"\ud800""#), "not JSON"),
        (sms(r#""phone":123456789012345678901"#), "for `phone`"),
        (
            sms(&format!(r#""phone":{}"#, "[".repeat(9_000))),
            "for `phone`",
        ),
        (sms(r#""phone":null,"ph\u006fne":1"#), "`phone` again"),
        (sms(r#""action":"summarize""#), "`action` again"),
        (sms(r#""phone":1,"cost":0.5"#), "for `cost`"),
        (sms(r#""phone":1,"cost":-1"#), "whole number"),
        (sms(r#""phone":1,"costs":1"#), "unknown field"),
        (sms(&many.join(",")), "at most 32 keys"),
    ] {
        let reply = client
            .send(request("POST", "/v1/take", &HEADERS, &body))
            .await;
        assert!(
            reply.status == 400 && reply.body.contains(cause),
            "{body}: {reply:?}"
        );
    }
    assert_eq!(gate.metric(ALLOWED).await, 0.0);
}

#[tokio::test]
async fn a_web_page_cannot_call_a_gate_without_a_token() {
    let gate = start(SMS).await;
    let mut client = Client::http1(gate.api_http()).await;
    for (host, media_type, status) in [
        ("LocalHost:9602", "Application/JSON ; charset=utf-8", 200),
        ("127.0.0.2", "application/json", 200),
        ("[::1]", "application/json", 200),
        ("[::1]:9602", "application/json", 200),
        ("localhost.example.net", "application/json", 403),
        ("127.0.0.1.example.net:9602", "application/json", 403),
        ("localhost:1@example.net", "application/json", 403),
        ("0.0.0.0:9602", "application/json", 403),
        ("", "application/json", 403),
        ("localhost", "text/plain; application/json", 415),
        ("localhost", "application/json;,text/plain", 415),
        ("localhost", "application/x-www-form-urlencoded", 415),
        ("localhost", "", 415),
    ] {
        let headers = [("host", host), ("content-type", media_type)];
        let reply = client
            .send(request("POST", "/v1/take", &headers, CALL))
            .await;
        assert_eq!(reply.status, status, "{headers:?}");
    }
    let two_hosts = [HEADERS[0], HEADERS[1], ("host", "example.net")];
    for (target, headers) in [
        ("/v1/take", &two_hosts[..]),
        ("http://example.net/v1/take", &HEADERS),
    ] {
        assert_eq!(
            client
                .send(request("POST", target, headers, CALL))
                .await
                .status,
            403
        );
    }
    assert_eq!(gate.metric(ALLOWED).await, 4.0);
}

#[tokio::test]
async fn a_token_is_needed_in_each_request_and_allows_every_host() {
    let gate = with_token(SMS).start().await;
    let mut client = Client::http1(gate.api_http()).await;
    for (credential, status) in [
        (format!("Bearer {TOKEN}"), 200),
        (format!("bearer  {TOKEN}"), 200),
        (format!("Bearer {TOKEN}x"), 401),
        (format!("Bearer {}", TOKEN.to_uppercase()), 401),
        (format!("Basic {TOKEN}"), 401),
        ("Bearer ".into(), 401),
    ] {
        let headers = [HEADERS[1], ("authorization", &credential)];
        let reply = client
            .send(request("POST", "/v1/take", &headers, CALL))
            .await;
        assert_eq!(reply.status, status, "{credential}");
        assert!(!reply.body.contains(TOKEN));
    }
    assert_eq!(gate.metric(ALLOWED).await, 2.0);
    assert!(!gate.log().contains(TOKEN));
}

#[tokio::test]
async fn sizes_are_bounded_and_a_request_that_is_cut_short_counts_nothing() {
    let gate = start(SMS).await;
    let padded = |length: usize| CALL.to_owned() + &" ".repeat(length - CALL.len());
    let chunked = |length| {
        format!(
            "{HEAD}transfer-encoding: chunked\r\n\r\n{length:x}\r\n{}\r\n0\r\n\r\n",
            padded(length)
        )
    };
    for (sent, status) in [
        (raw_call(&padded(16_384)), 200),
        (chunked(16_384), 200),
        (raw_call(&padded(16_385)), 413),
        (chunked(16_385), 413),
        (format!("{HEAD}content-length: 9000000000\r\n\r\n"), 413),
        (format!("{HEAD}x: {}\r\n\r\n", "x".repeat(33_000)), 431),
        (raw_call(&padded(99)).trim_end().to_owned(), 400),
        ("*1\r\n$4\r\nPING\r\n".to_owned(), 400),
    ] {
        let mut raw = Raw::send(gate.api_http(), &sent).await;
        raw.0.shutdown().await.unwrap();
        assert_eq!(raw.reply().await.unwrap().status, status, "{sent:.120}");
    }
    assert_eq!(gate.metric(ALLOWED).await, 2.0);
}

#[tokio::test]
async fn a_route_can_stand_before_the_port() {
    let gate = with_token(SMS).start().await;
    let service = format!(
        r#"service = [{{ name = "api", endpoints = ["http://{}"] }}]"#,
        gate.api_http()
    );
    let route = r#"route = [{ name = "api", path = "/v1", service = "api" }]"#;
    gate.apply(&format!("{SMS}{service}\n{route}")).await;
    let credential = format!("Bearer {TOKEN}");
    let headers = [HEADERS[1], ("authorization", &credential)];
    let reply = gate.send(request("POST", "/v1/take", &headers, CALL)).await;
    assert_eq!(reply.json()["allowed"], true);
    assert!(reply.header("ratelimit").is_some());
    assert_eq!(
        gate.send(request("POST", "/v1/take", &HEADERS, CALL))
            .await
            .status,
        401
    );
}

#[tokio::test]
async fn a_reload_fails_no_call_and_loses_no_count() {
    let gate = Gate::new(SMS)
        .without("http.listen")
        .with_api()
        .start()
        .await;
    let server = gate.api_http();
    let (stop, is_over) = watch::channel(false);
    let mut clients = JoinSet::new();
    for keeps_connection in [true, false] {
        let is_over = is_over.clone();
        clients.spawn(async move {
            let mut client = Client::http1(server).await;
            let mut calls = 0;
            while !*is_over.borrow() {
                let reply = client
                    .send(request("POST", "/v1/take", &HEADERS, CALL))
                    .await;
                assert_eq!(reply.json()["allowed"], true, "{reply:?}");
                calls += 1;
                if !keeps_connection || reply.header("connection") == Some("close") {
                    client = Client::http1(server).await;
                }
                tokio::time::sleep(std::time::Duration::from_millis(2)).await;
            }
            calls
        });
    }
    gate.metric_reaches(ALLOWED, 10.0).await;
    gate.reload().await;
    until("the old process has ended", async || {
        gate.running().len() == 1
    })
    .await;
    stop.send_replace(true);
    let calls: u64 = clients.join_all().await.into_iter().sum();
    assert_eq!(
        post(server, "/v1/take", CALL).await.json()["remaining"],
        99_999 - calls
    );
}
