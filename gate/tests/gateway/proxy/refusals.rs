//! The gate's own answers, in HTTP and in gRPC, and their metrics.

use std::future::pending;

use serde_json::json;

use super::setup::{GRPC, channel, data, route};
use crate::gateway::support::{Backend, Client, Gate, free_address, request};

async fn start() -> (Backend, Gate) {
    let backend = Backend::with(async |_| pending().await).await;
    let requests = [
        format!("version = 2\n[defaults]\nhost = 'gate.test'\nauth = []\n[[service]]\nname = 'backend'\nendpoints = ['{}']\n", backend.url()),
        format!("[[service]]\nname = 'gone'\nendpoints = ['http://{}']\n", free_address()),
        "[[auth]]\nname = 'keys'\napi_keys.header = 'x-api-key'\n".into(),
        "[[limit]]\nname = 'one'\nroutes = ['limited']\nper = ['address']\nrate = '1 requests/day'\n".into(),
        route("closed", "/closed", "auth = ['keys']"),
        route("read", "/read", "methods = ['GET']"),
        route("small", "/small", "max_body = '4 B'"),
        route("slow", "/slow", "timeout = '2s'"),
        route("limited", "/limited", "").replace("backend", "gone"),
        route("gone", "/gone", "").replace("backend", "gone"),
    ];
    let gate = Gate::new(&requests.concat()).start().await;
    (backend, gate)
}

#[tokio::test]
async fn each_refusal_has_its_status_in_http_and_in_grpc() {
    let (_backend, gate) = start().await;
    assert_eq!(gate.get("/limited", &[]).await.status, 502);
    let (long, plain) = ("x".repeat(17_000), ("x-a", "a"));
    for (target, header, status, grpc, reason) in [
        ("/closed", plain, 401, "16", ""),
        ("/other", plain, 404, "12", "no_route"),
        ("/weir/authorize", plain, 404, "", "no_route"),
        ("/slow", ("host", "other.test"), 404, "12", "no_route"),
        ("/read", plain, 405, "12", "method"),
        ("/small", plain, 413, "8", "body_too_large"),
        (&format!("/slow?{long}"), plain, 414, "8", "uri_too_long"),
        ("/slow", ("x-a", &long), 431, "8", "headers_too_large"),
        ("/limited", plain, 429, "8", ""),
        ("/gone", plain, 502, "14", "unreachable"),
        ("/slow", plain, 504, "4", "timeout"),
        ("/%2f", plain, 400, "", "malformed"),
    ] {
        let reply = gate.send(request("POST", target, &[header], "12345")).await;
        assert_eq!(
            (reply.status, &reply.json()["status"]),
            (status, &json!(status))
        );
        assert_eq!(
            reply.header("content-type"),
            Some("application/problem+json")
        );
        assert!(reply.header("x-request-id").is_some());
        let call = request("POST", target, &[header, GRPC], "12345");
        let reply = Client::http2(gate.http).await.send(call).await;
        let expected = if grpc.is_empty() {
            (status, None)
        } else {
            (200, Some(grpc))
        };
        assert_eq!((reply.status, reply.header("grpc-status")), expected);
        if !reason.is_empty() {
            assert!(
                gate.metric(&format!("weir_requests_total{{reason=\"{reason}\"}}"))
                    .await
                    >= 2.0
            );
        }
    }
    let reply = gate.get("/limited", &[]).await;
    assert_eq!(
        reply.body,
        r#"{"status":429,"title":"Too Many Requests","limit":"one"}"#
    );
    let reply = gate.send(request("PUT", "/read", &[], "")).await;
    assert_eq!(reply.header("allow"), Some("GET, HEAD"));
    let reply = Client::http2(gate.http)
        .await
        .send(request("HEAD", "/other", &[], ""))
        .await;
    assert_eq!((reply.status, &*reply.body), (404, ""));
    assert_eq!(gate.get("/slow", &[("x-a", "a"); 100]).await.status, 431);
    let slow = r#"weir_request_duration_seconds_bucket{route="slow",le="0.05"}"#;
    assert_eq!(gate.metric(slow).await, 0.0);
    assert_eq!(gate.metric(&slow.replace("0.05", "+Inf")).await, 2.0);
    assert_eq!(
        gate.metric(r#"weir_upstream_requests_total{outcome="timeout"}"#)
            .await,
        2.0
    );
}

#[tokio::test]
async fn a_body_without_a_length_is_cut_off_at_max_body() {
    let (backend, gate) = start().await;
    for mut client in [
        Client::http1(gate.http).await,
        Client::http2(gate.http).await,
    ] {
        let (sender, body) = channel();
        let send = async {
            sender.send(data("1234")).await.unwrap();
            sender.send(data("5")).await.unwrap();
        };
        let (reply, ()) = tokio::join!(
            client.send(request("POST", "/small", &[], "").map(|_| body)),
            send
        );
        assert_eq!(reply.status, 413);
    }
    assert_eq!(backend.received().len(), 0);
    assert_eq!(gate.metric("weir_upstream_requests_total").await, 0.0);
}

#[tokio::test]
async fn the_deadline_of_a_client_does_not_count_against_the_service() {
    let (_backend, gate) = start().await;
    let reply = gate.get("/read", &[GRPC, ("grpc-timeout", "50m")]).await;
    assert_eq!(reply.header("grpc-status"), Some("4"));
    assert_eq!(gate.metric("weir_upstream_requests_total").await, 0.0);
}
