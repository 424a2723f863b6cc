//! Limits that read a field of a request's body.

use std::process::Command;

use http_body_util::{BodyStream, StreamBody};
use serde_json::json;

use super::{
    limits::bucket,
    site::{CLIENT, Site, route},
};
use crate::gateway::support::{Body, Client, Raw, Reply, request, until};

const O3: &str = r#"{"model":"o3"}"#;
const HEAD: &str = "POST / HTTP/1.1\r\nhost: a\r\n";

fn limit(keys: &str, burst: u32) -> String {
    bucket("l", &format!("routes = 'all'\n{keys}"), burst)
}

async fn post(site: &Site, headers: &[(&str, &str)], body: &str) -> Reply {
    site.gate.send(request("POST", "/", headers, body)).await
}

fn chunks(body: &str) -> String {
    let each = body.as_bytes().chunks(1_000).map(|chunk| {
        format!(
            "{:x}\r\n{}\r\n",
            chunk.len(),
            str::from_utf8(chunk).unwrap()
        )
    });
    String::from_iter(each) + "0\r\n\r\n"
}

/// Returns bodies with headers, in which a service could find another model than the gate.
fn unclear_bodies() -> Vec<(&'static [(&'static str, &'static str)], String)> {
    let plain = [
        r#"{"model":"a","model":"o3"}"#,
        r#"{"model":"a","m\u006fdel":"o3"}"#,
        r#"{"Model":"o3"}"#,
        r#"{"model":["o3"]}"#,
        r#"{"model":3}"#,
        r#"{"model":"o3""#,
        r#"{"model":"a"}{"model":"o3"}"#,
        r#"["model"]"#,
        "model=o3",
        &format!(r#"{{"a":{}"#, "[".repeat(900_000)),
        &format!(r#"{{"a":{}{}}}"#, "[".repeat(400_000), "]".repeat(400_000)),
    ];
    let mut bodies = Vec::from_iter(plain.map(|body| (&[][..], body.to_owned())));
    bodies.push((&[("content-encoding", "gzip")], O3.to_owned()));
    bodies
}

#[tokio::test]
async fn a_value_has_one_counter_in_every_framing_and_the_service_gets_the_same_bytes() {
    let site = Site::start(&limit("per = 'body:model'", 5)).await;
    let body = format!(
        r#"{{ "prompt": "{}", "m\u006fdel": "o\u0033" }}"#,
        "word ".repeat(150_000)
    );
    let server = site.gate.http;
    let [mut first, mut second] = [Client::http1(server).await, Client::http2(server).await];
    for expected in [200, 429] {
        let prompt = || request("POST", "/", &[], &body);
        let streamed = prompt().map(|body| Body::new(StreamBody::new(BodyStream::new(body))));
        let mut chunked = Raw::send(
            server,
            format!("{HEAD}transfer-encoding: chunked\r\n\r\n{}", chunks(&body)),
        )
        .await;
        let mut expecting = Raw::send(
            server,
            format!(
                "{HEAD}content-length: {}\r\nexpect: 100-continue\r\n\r\n",
                body.len()
            ),
        )
        .await;
        assert_eq!(expecting.reply().await.unwrap().status, 100);
        expecting.write(&body).await;
        let replies = [
            chunked.reply().await.unwrap(),
            expecting.reply().await.unwrap(),
            first.send(prompt()).await,
            second.send(prompt()).await,
            second.send(streamed).await,
        ];
        assert_eq!(replies.map(|reply| reply.status), [expected; 5]);
    }
    let received = site.backend.received();
    assert!(received.len() == 5 && received.iter().all(|request| request.body == body));
    for (body, status) in [
        (O3, 429),
        (r#"{"model":"O3"}"#, 200),
        (r#"{"model":"o3 "}"#, 200),
    ] {
        assert_eq!(
            first.send(request("POST", "/", &[], body)).await.status,
            status,
            "{body}"
        );
    }
}

#[tokio::test]
async fn a_request_without_the_field_is_counted() {
    for (keys, is_o3_counted, is_other_counted) in [
        ("per = 'body:model'", false, false),
        ("only.body.model = ['o3', 'o4']", true, false),
        ("except.body.model = 'o3'", false, true),
    ] {
        let site = Site::start(&limit(keys, 1)).await;
        for (body, is_refused) in [
            ("", false),
            ("", true),
            (r#"{"a":{"model":"small"}}"#, true),
            (O3, is_o3_counted),
            (r#"{"model":"small"}"#, is_other_counted),
        ] {
            assert_eq!(
                post(&site, &[], body).await.status,
                if is_refused { 429 } else { 200 },
                "{keys}: {body}"
            );
        }
        let elsewhere = site.send(CLIENT, "GET /", &[]).await;
        assert_eq!(elsewhere.status == 200, keys.starts_with("per"), "{keys}");
    }
}

#[tokio::test]
async fn an_unclear_body_gets_400_and_costs_nothing() {
    let site = Site::start(
        &(route("files", "/files", "")
            + &limit("only.body.model = 'o3'\nexcept.methods = 'PUT'", 1)),
    )
    .await;
    for (headers, body) in unclear_bodies() {
        for mut client in [
            Client::http1(site.gate.http).await,
            Client::http2(site.gate.http).await,
        ] {
            let reply = client.send(request("POST", "/", headers, &body)).await;
            assert!(
                reply.status == 400 && reply.body.contains("model"),
                "{body:.40}: {reply:?}"
            );
            assert_eq!(site.logged(&reply).await["reason"], "invalid_body");
        }
    }
    assert!(site.backend.received().is_empty());
    // The limit does not apply to these.
    for (method, path) in [("PUT", "/"), ("POST", "/files")] {
        assert_eq!(
            site.gate
                .send(request(method, path, &[], "no JSON"))
                .await
                .status,
            200
        );
    }
    assert_eq!(post(&site, &[], O3).await.status, 200);
}

#[tokio::test]
async fn a_body_that_is_too_large_or_broken_reaches_no_service() {
    let site = Site::start(&format!(
        "max_body = '10 kB'\n{}",
        limit("per = 'body:model'", 1)
    ))
    .await;
    let large = json!({ "model": "o3", "prompt": "a".repeat(10_000) }).to_string();
    for (rest, status) in [
        (
            "content-length: 1000000000\r\nexpect: 100-continue\r\n\r\n".to_owned(),
            413,
        ),
        (
            format!("transfer-encoding: chunked\r\n\r\n{}", chunks(&large)),
            413,
        ),
        (
            format!("transfer-encoding: chunked\r\n\r\ne\r\n{O3}\r\nzz\r\n"),
            400,
        ),
    ] {
        let reply = Raw::send(site.gate.http, [HEAD, &rest].concat())
            .await
            .reply()
            .await;
        assert_eq!(reply.unwrap().status, status, "{rest:.50}");
    }
    let streamed = request("POST", "/", &[], &large)
        .map(|body| Body::new(StreamBody::new(BodyStream::new(body))));
    assert_eq!(
        Client::http2(site.gate.http)
            .await
            .send(streamed)
            .await
            .status,
        413
    );
    let mut cut_off = Raw::send(
        site.gate.http,
        format!("{HEAD}content-length: 15\r\n\r\n{O3}"),
    )
    .await;
    tokio::io::AsyncWriteExt::shutdown(&mut cut_off.0)
        .await
        .unwrap();
    assert_eq!(cut_off.reply().await.unwrap().status, 400);
    assert!(site.backend.received().is_empty());
    assert_eq!(post(&site, &[], O3).await.status, 200);
}

#[tokio::test]
async fn a_body_that_claims_to_be_grpc_has_the_same_bound() {
    let site = Site::start(&limit("per = 'body:model'", 1)).await;
    let large = json!({ "model": "o3", "prompt": "a".repeat(1_000_000) }).to_string();
    let call = request("POST", "/", &[("content-type", "application/grpc")], &large);
    let call = call.map(|body| Body::new(StreamBody::new(BodyStream::new(body))));
    let reply = Client::http2(site.gate.http).await.send(call).await;
    assert_eq!(reply.header("grpc-status"), Some("8"), "{reply:?}");
}

#[tokio::test]
async fn a_stalled_body_ends_with_408() {
    let site = Site::start_with(&limit("per = 'body:model'", 1), |gate| {
        gate.set_text("timeouts.stall", "1s")
    })
    .await;
    let mut stalled = Raw::send(
        site.gate.http,
        format!("{HEAD}content-length: 15\r\n\r\n{O3}"),
    )
    .await;
    assert!(
        stalled
            .reply()
            .await
            .is_none_or(|reply| reply.status == 408)
    );
    assert!(site.backend.received().is_empty());
}

#[tokio::test]
async fn a_client_without_a_credential_is_not_asked_for_its_body() {
    let keys = "auth = 'keys'\n[[auth]]\nname = 'keys'\napi_keys = {}\n";
    let site =
        Site::start(&[keys, &limit("per = 'address'\nonly.body.model = 'o3'", 1)].concat()).await;
    for _ in 0..2 {
        let mut client = Raw::send(
            site.gate.http,
            format!("{HEAD}content-length: 15\r\nexpect: 100-continue\r\n\r\n"),
        )
        .await;
        assert_eq!(client.reply().await.unwrap().status, 401);
    }
}

#[tokio::test]
async fn in_shadow_mode_unclear_bodies_and_subrequests_pass_uncounted() {
    let site = Site::start(&limit("only.body.model = 'o3'\nmode = 'shadow'", 1)).await;
    for (headers, body) in unclear_bodies() {
        assert_eq!(post(&site, headers, &body).await.status, 200);
        assert!(site.backend.received().pop().unwrap().body == body);
    }
    assert_eq!(site.ask(CLIENT, "POST /", &[]).await.status, 200);
    for expected in [json!(null), json!(["l"])] {
        let reply = post(&site, &[], O3).await;
        assert_eq!(reply.status, 200);
        assert_eq!(site.logged(&reply).await["shadow_limits"], expected);
    }
}

#[tokio::test]
async fn a_subrequest_gets_403_and_a_fixed_response_is_counted() {
    let fixed = "[[route]]\nname = 'fixed'\npath = '/fixed'\nrespond.status = 204\n";
    let limit = bucket("l", "routes = ['all', 'fixed']\nper = 'body:model'", 1);
    let site = Site::start(&[fixed, &route("files", "/files", ""), &limit].concat()).await;
    let refused = site.ask(CLIENT, "POST /", &[]).await;
    assert_eq!(refused.status, 403);
    assert_eq!(site.logged(&refused).await["reason"], "no_body");
    assert_eq!(site.ask(CLIENT, "POST /files", &[]).await.status, 200);
    for status in [204, 429] {
        assert_eq!(
            site.gate
                .send(request("POST", "/fixed", &[], O3))
                .await
                .status,
            status
        );
    }
}

#[tokio::test]
async fn the_log_has_only_the_hash_of_a_value() {
    let site = Site::start(&limit("per = 'body:user'", 1)).await;
    let mut hashes = Vec::new();
    for (user, status) in [("hunter2\n", 200), ("hunter2\n", 429), ("hunter3", 200)] {
        let reply = post(&site, &[], &json!({ "user": user }).to_string()).await;
        let mut line = site.logged(&reply).await;
        assert_eq!(reply.status, status);
        assert!(!format!("{reply:?}{line}{}", site.gate.log()).contains("hunter"));
        hashes.push(line["values"]["body:user"].take());
    }
    assert!(
        hashes[0].as_str().unwrap().starts_with("hash:")
            && hashes[0] == hashes[1]
            && hashes[0] != hashes[2]
    );
}

#[tokio::test]
async fn a_prompt_that_the_gate_has_read_still_costs_its_estimate() {
    let site = Site::start("[[limit]]\nname = 'l'\nroutes = 'all'\nonly.body.model = 'o3'\nquota = '9k tokens/day'\ncost = 'model-tokens'").await;
    let body = format!("{O3:4000}");
    let mut chunked = Raw::send(
        site.gate.http,
        format!("{HEAD}transfer-encoding: chunked\r\n\r\n{}", chunks(&body)),
    )
    .await;
    for reply in [
        chunked.reply().await.unwrap(),
        post(&site, &[], &body).await,
    ] {
        assert_eq!(site.logged(&reply).await["cost"], 1_000);
    }
}

#[tokio::test]
async fn a_subrequest_gets_403_also_for_a_limit_that_needs_the_response() {
    let limit =
        "[[limit]]\nname = 'l'\nroutes = 'all'\nper = 'body:model'\nconcurrent = '1 requests'";
    let site = Site::start(limit).await;
    assert_eq!(site.ask(CLIENT, "POST /", &[]).await.status, 403);
}

#[tokio::test]
async fn explain_names_the_limit_that_refuses_and_asks_for_a_body() {
    let second = bucket("second", "routes = 'all'\nper = 'body:model'", 1);
    let site = Site::start_with(&(limit("per = 'body:model'", 1) + &second), |gate| {
        let directory = gate.directory().to_owned();
        gate.with("XDG_RUNTIME_DIR", directory.display())
    })
    .await;
    let explain = |more: &[&str]| {
        let mut command = Command::new(weir_testkit::program("weir"));
        command.args(["explain", "POST", "http://a/"]).args(more);
        let socket = site.gate.directory().join("weir-gate.sock");
        let output = command.arg("--address").arg(socket).output().unwrap();
        String::from_utf8(output.stdout).unwrap()
    };
    until("the gate takes questions", async || {
        !explain(&[]).is_empty()
    })
    .await;
    assert!(explain(&[]).contains("--body"));
    let body = r#"{"model":3}"#;
    assert!(post(&site, &[], body).await.body.contains(r#""limit":"l""#));
    let file = site.gate.write("body.json", body);
    let page = explain(&["--body", file.to_str().unwrap()]);
    assert!(page.trim_end().ends_with("limit l"), "{page}");
    assert!(!page.contains("--body"), "{page}");
}
