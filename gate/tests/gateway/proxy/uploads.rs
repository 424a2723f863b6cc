//! Uploads that are slow, large, or refused by the service.

use tokio::{io::AsyncReadExt as _, join};

use super::{
    frames::{DATA, END_HEADERS, END_STREAM, Frames, SETTINGS, frame, head},
    scripted::{Scripted, ok},
    setup::{echo_gate, logging_gate},
};
use crate::gateway::support::Raw;

const REFUSAL: &str = "HTTP/1.1 403 Forbidden\r\nContent-Length: 4\r\n\r\nnope";
const ATTEMPTS: &str = "weir_upstream_requests_total";

fn put(length: usize, more: &str) -> String {
    format!("PUT / HTTP/1.1\r\nHost: a\r\nContent-Length: {length}\r\n{more}\r\n")
}

#[tokio::test]
async fn the_timeout_runs_only_while_the_gate_waits_for_the_service() {
    let service = Scripted::new().await;
    let gate = logging_gate(1, &service.endpoints("http"), "timeout = '1s'")
        .start()
        .await;
    let mut slow = Raw::send(gate.http, put(2, "") + "a").await;
    let (mut link, _) = service.http1().await;
    // The timeout of this later request shows that the time has passed.
    assert_eq!(gate.get("/", &[]).await.status, 504);
    assert_eq!(gate.metric(ATTEMPTS).await, 1.0);
    slow.write("b").await;
    link.0.read_exact(&mut [0; 2]).await.unwrap();
    assert_eq!(slow.reply().await.unwrap().status, 504);
    assert_eq!(gate.metric(ATTEMPTS).await, 2.0);
}

#[tokio::test]
async fn the_refusal_of_a_service_that_closes_during_the_upload_arrives() {
    let service = Scripted::new().await;
    let gate = logging_gate(1, &service.endpoints("http"), "max_body = 'unlimited'")
        .start()
        .await;
    for _ in 0..40 {
        let mut client = Raw::send(gate.http, put(1 << 30, "")).await;
        let (mut reader, mut writer) = client.0.get_mut().split();
        let mut status = [0; 12];
        let refuse = async {
            let (mut link, _) = service.http1().await;
            link.0.read_exact(&mut vec![0; 200_000]).await.unwrap();
            link.write(REFUSAL).await;
        };
        let upload = async {
            let _ = tokio::io::copy(&mut tokio::io::repeat(0), &mut writer).await;
            std::future::pending().await
        };
        tokio::select! {
            _ = async { join!(refuse, reader.read_exact(&mut status)) } => {}
            () = upload => {}
        }
        assert_eq!(String::from_utf8_lossy(&status), "HTTP/1.1 403");
    }
}

#[tokio::test]
async fn the_service_gets_the_expectation_and_need_not_reply_to_it() {
    let service = Scripted::new().await;
    let gate = logging_gate(1, &service.endpoints("http"), "")
        .start()
        .await;
    let mut client = Raw::send(gate.http, put(9, "Expect: 100-continue\r\n")).await;
    let (mut link, head) = service.http1().await;
    assert!(head.contains("expect: 100-continue"), "{head}");
    assert_eq!(client.reply().await.unwrap().status, 100);
    link.write(REFUSAL).await;
    let reply = client.reply().await.unwrap();
    assert_eq!(
        (reply.status, reply.header("connection")),
        (403, Some("close"))
    );
}

#[tokio::test]
async fn a_client_of_http2_is_asked_for_its_body() {
    let (_backend, gate) = echo_gate("").await;
    let start = head(END_HEADERS, 1, &[("expect", "100-continue")]);
    let mut client = Frames::send(gate.http, &[start]).await;
    assert_eq!(client.event().await, "answer");
    client.0.write(frame(DATA, END_STREAM, 1, b"x")).await;
    assert_eq!(client.event().await, "200");
}

#[tokio::test]
async fn ten_megabytes_in_http2_need_no_update_of_the_window() {
    let service = Scripted::new().await;
    let gate = logging_gate(1, &service.endpoints("h2c"), "max_body = 'unlimited'")
        .start()
        .await;
    let mut client = Frames::send(gate.http, &[]).await;
    client
        .deliver(&[frame(SETTINGS, 1, 0, &[]), head(END_HEADERS, 1, &[])])
        .await;
    let mut link = service.http2(&[]).await;
    link.wait_for("answer").await;
    client
        .deliver(&[frame(DATA, 0, 1, &[0; 10_000]).repeat(1_000)])
        .await;
    link.0.write(ok(END_STREAM, 1, &[])).await;
    assert_eq!(client.event().await, "200");
}

#[tokio::test]
async fn a_refused_upload_in_http2_is_reset_without_an_error_after_its_response() {
    let (_backend, gate) = echo_gate("methods = ['GET']").await;
    let mut client = Frames::send(gate.http, &[head(END_HEADERS, 1, &[])]).await;
    assert!(client.message().await.1.starts_with(br#"{"status":405"#));
    assert_eq!(client.event().await, "reset 0");
}
