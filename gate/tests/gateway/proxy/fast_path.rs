//! Connections that change between the fast path for simple messages and hyper.

use fastrand::Rng;
use tokio::io::AsyncWriteExt as _;

use super::{
    scripted::{Scripted, next_head},
    setup::{logged, logging_gate},
};
use crate::gateway::support::Raw;

fn get(path: &str) -> String {
    format!("GET {path} HTTP/1.1\r\nHost: a\r\n\r\n")
}

fn simple(body: &str) -> String {
    format!(
        "HTTP/1.1 200 OK\r\nContent-Length: {}\r\n\r\n{body}",
        body.len()
    )
}

/// Returns a response with this body, which is mostly simple.
fn response(random: &mut Rng, body: &str) -> String {
    match random.u8(..12) {
        0 => format!(
            "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n{:x}\r\n{body}\r\n0\r\n\r\n",
            body.len()
        ),
        1 => format!("HTTP/1.1 103 Early Hints\r\n\r\n{}", simple(body)),
        2 => simple(body).replace("OK", &format!("OK\r\nX-Long: {}", "x".repeat(9_000))),
        _ => simple(body),
    }
}

#[tokio::test]
async fn a_service_gets_each_request_once_on_one_connection_whatever_its_responses() {
    let service = Scripted::new().await;
    let gate = logging_gate(1, &service.endpoints("http"), "")
        .start()
        .await;
    let mut client = Raw::send(gate.http, get("/0")).await;
    let (mut link, mut head) = service.http1().await;
    for seed in 0..1_000 {
        let mut random = Rng::with_seed(seed);
        assert!(
            head.starts_with(&format!("GET /{seed} ")),
            "seed {seed}: {head}"
        );
        let body = seed
            .to_string()
            .repeat(if random.u8(..12) == 0 { 5_000 } else { 1 });
        link.write(response(&mut random, &body)).await;
        assert!(client.reply().await.unwrap().body == body, "seed {seed}");
        if random.bool() {
            client = Raw::send(gate.http, "").await;
        }
        client.write(get(&format!("/{}", seed + 1))).await;
        head = next_head(&mut link).await;
    }
}

#[tokio::test]
async fn bytes_that_belong_to_no_request_end_the_connection_to_a_service() {
    let service = Scripted::new().await;
    let gate = logging_gate(1, &service.endpoints("http"), "")
        .start()
        .await;
    let stray = simple("stray");
    for (with_response, later) in [(&*stray, None), ("", Some(&stray)), ("", None)] {
        let mut client = Raw::send(gate.http, get("/")).await;
        let (mut link, _) = service.http1().await;
        link.write(simple("own") + with_response).await;
        assert_eq!(client.reply().await.unwrap().body, "own");
        if let Some(later) = later {
            link.write(later).await;
        } else if with_response.is_empty() {
            link.0.shutdown().await.unwrap();
        }
        assert_eq!(link.rest().await, "");
    }
}

#[tokio::test]
async fn a_request_that_arrives_during_another_is_served_after_it() {
    for first in [simple(""), "HTTP/1.1 204 No Content\r\n\r\n".to_owned()] {
        let service = Scripted::new().await;
        let gate = logging_gate(1, &service.endpoints("http"), "")
            .start()
            .await;
        let mut client = Raw::send(gate.http, get("/first")).await;
        let (mut link, _) = service.http1().await;
        client.write(get("/second")).await;
        link.write(first).await;
        assert!(next_head(&mut link).await.starts_with("GET /second "));
        link.write(simple("second")).await;
        assert_eq!(client.reply().await.unwrap().body, "");
        assert_eq!(client.reply().await.unwrap().body, "second");
        assert_eq!(logged(&gate, "/second").await["bytes"], 6);
    }
}

#[tokio::test]
async fn a_request_whose_client_leaves_at_once_is_logged_with_its_target() {
    let service = Scripted::new().await;
    let gate = logging_gate(1, &service.endpoints("http"), "")
        .start()
        .await;
    let paths = Vec::from_iter((0..40).map(|number| format!("/{number}")));
    for (path, method) in paths.iter().zip(["GET", "HEAD"].iter().cycle()) {
        let client = Raw::send(gate.http, get(path).replace("GET", method)).await;
        client.0.get_ref().set_zero_linger().unwrap();
    }
    for path in &paths {
        let line = logged(&gate, path).await;
        assert!(line["status"] == 499 && line["host"] == "a", "{line}");
    }
}

#[tokio::test]
async fn a_client_that_reads_no_simple_response_stalls() {
    let service = Scripted::new().await;
    let gate = logging_gate(1, &service.endpoints("http"), "")
        .set_text("timeouts.stall", "1s")
        .start()
        .await;
    let mut client = Raw::send(gate.http, get("/")).await;
    let (mut link, _) = service.http1().await;
    let response = simple(&"x".repeat(7_000));
    tokio::spawn(async move {
        while link.write(&response).await && client.write(get("/")).await {
            next_head(&mut link).await;
        }
    });
    gate.metric_reaches(
        r#"weir_responses_cut_off_total{reason="client_stalled"}"#,
        1.0,
    )
    .await;
}
