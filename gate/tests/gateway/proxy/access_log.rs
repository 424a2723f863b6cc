//! The access log.

use std::{fs, path::Path};

use nix::sys::signal::Signal;
use serde_json::{Value, json};

use super::setup::{logged, logging_gate};
use crate::gateway::support::{Backend, Gate, answer, request, until};

fn lines(path: &Path) -> Vec<Value> {
    let text = fs::read_to_string(path).unwrap_or_default();
    text.lines().map_while(|line| line.parse().ok()).collect()
}

#[tokio::test]
async fn each_request_has_a_line_without_secrets_and_a_moved_file_is_replaced() {
    let backend = Backend::echo().await;
    let gate = Gate::new(&backend.requests("methods = ['GET']"));
    let path = gate.directory().join("access.log");
    let mut gate = gate.set_text("log.access", path.display()).start().await;
    let reply = gate
        .get(
            "/a%22b?key=secret",
            &[("authorization", "secret"), ("host", "A.test:80")],
        )
        .await;
    until("the line is written", async || lines(&path).len() == 1).await;
    let mut line = lines(&path).remove(0);
    assert!(line["time"].take().as_str().unwrap().ends_with('Z'));
    assert!(line["duration_ms"].take().is_f64());
    let expected = json!({
        "time": null, "request_id": reply.header("x-request-id"), "address": "127.0.0.1",
        "method": "GET", "host": "a.test", "path": "/a%22b", "route": "all",
        "endpoint": backend.url(), "status": 200, "duration_ms": null, "bytes": reply.body.len(),
    });
    assert_eq!(line, expected);

    fs::rename(&path, path.with_extension("1")).unwrap();
    gate.send(request("PUT", "/", &[], "")).await;
    gate.signal(Signal::SIGTERM);
    gate.ended().await;
    let line = &lines(&path)[0];
    assert_eq!(
        (&line["status"], &line["reason"]),
        (&json!(405), &json!("method"))
    );
}

#[tokio::test]
async fn a_full_disk_is_named_once_and_stops_nothing() {
    let backend = Backend::echo().await;
    let gate = Gate::new(&backend.requests(""))
        .set_text("log.access", "/dev/full")
        .start()
        .await;
    for lost in [1.0, 2.0, 3.0] {
        assert_eq!(gate.get("/", &[]).await.status, 200);
        gate.metric_reaches("weir_access_log_lost_total", lost)
            .await;
    }
    assert_eq!(gate.log().matches("cannot write the access log").count(), 1);
}

#[tokio::test]
async fn a_line_has_the_cost_of_its_answer() {
    let backend = Backend::with(async |_| answer(200, r#"{"used":70}"#)).await;
    let limit = "[[limit]]\nname = 'a'\nquota = '1k tokens/day'\ncost.response_json = 'used'";
    let gate = Gate::new(&backend.requests(limit));
    let path = gate.directory().join("access.log");
    let gate = gate.set_text("log.access", path.display()).start().await;
    gate.get("/", &[]).await;
    until("the line is written", async || lines(&path).len() == 1).await;
    assert_eq!(lines(&path)[0]["cost"], 70);
}

#[tokio::test]
async fn a_line_has_the_request_id_of_the_service() {
    let backend = Backend::with(async |_| {
        let mut response = answer(200, "");
        response
            .headers_mut()
            .insert("x-request-id", "req_\"7".parse().unwrap());
        response
    })
    .await;
    let gate = logging_gate(1, &[backend.url()], "").start().await;
    let reply = gate.get("/", &[]).await;
    let line = logged(&gate, "/").await;
    assert_eq!(line["service_request_id"], "req_\"7");
    assert_eq!(line["request_id"].as_str(), reply.header("x-request-id"));
}
