//! Requests that end early: the client sees an error, and the log and a metric have the reason.

use nix::sys::signal::Signal;
use tokio::{
    io::{AsyncBufReadExt as _, AsyncReadExt as _},
    join,
};

use super::{
    frames::{DATA, END_STREAM, RESET, frame},
    scripted::{Scripted, ok},
    setup::{GRPC, logged, logging_gate},
};
use crate::gateway::support::{Client, Gate, Raw, get};

const CUT_OFF: &str = "weir_responses_cut_off_total";

/// Begins a request whose response has sent one chunk. Returns the client's and the service's end.
async fn begin(gate: &Gate, service: &Scripted, target: &str, content_type: &str) -> (Raw, Raw) {
    let mut client = Raw::send(gate.http, format!("GET {target}\r\nHost: a\r\n\r\n")).await;
    let (mut link, _) = service.http1().await;
    let head = "HTTP/1.1 200 OK\r\nConnection: close\r\nTransfer-Encoding: chunked";
    link.write(format!(
        "{head}\r\nContent-Type: {content_type}\r\n\r\n4\r\nhalf\r\n"
    ))
    .await;
    client.0.fill_buf().await.unwrap();
    (client, link)
}

async fn assert_cut_off(gate: &Gate, path: &str, reason: &str) {
    let line = logged(gate, path).await;
    assert!(
        line["is_cut_off"] == true && line["reason"] == reason,
        "{line}"
    );
}

#[tokio::test]
async fn a_reset_without_an_error_is_an_end_only_after_the_last_frame() {
    for (flags, is_http2, headers) in [
        (0, false, None),
        (0, true, None),
        (0, true, Some(GRPC)),
        (END_STREAM, true, None),
    ] {
        let service = Scripted::new().await;
        let gate = logging_gate(1, &service.endpoints("h2c"), "").start().await;
        let mut client = if is_http2 {
            Client::http2(gate.http).await
        } else {
            Client::http1(gate.http).await
        };
        let (reply, _link) = join!(client.try_send(get("/", headers.as_slice())), async {
            let mut link = service.http2(&[]).await;
            link.message().await;
            link.deliver(&[
                ok(0, 1, &[]),
                frame(DATA, flags, 1, b"half"),
                frame(RESET, 0, 1, &[0; 4]),
            ])
            .await;
            link
        });
        assert_eq!(reply.is_ok(), flags == END_STREAM, "{reply:?}");
        let broken = format!("{CUT_OFF}{{reason=\"broken\"}}");
        if reply.is_err() {
            gate.metric_reaches(&broken, 1.0).await;
        }
        assert_eq!(gate.metric(&broken).await, f64::from(reply.is_err()));
    }
}

#[tokio::test]
async fn a_client_of_http_1_0_gets_an_orderly_close_only_after_a_whole_response() {
    let service = Scripted::new().await;
    let gate = logging_gate(1, &service.endpoints("http"), "");
    let mut gate = gate.set_text("timeouts.drain", "100ms").start().await;
    let is_orderly = async |mut client: Raw| client.0.read_to_end(&mut Vec::new()).await.is_ok();
    let (client, mut link) = begin(&gate, &service, "/whole HTTP/1.0", "text/csv").await;
    link.write("0\r\n\r\n").await;
    assert!(is_orderly(client).await);
    let (client, _) = begin(&gate, &service, "/broken HTTP/1.0", "text/csv").await;
    assert!(!is_orderly(client).await);
    let (client, _link) = begin(&gate, &service, "/stopped HTTP/1.0", "text/csv").await;
    gate.signal(Signal::SIGTERM);
    gate.ended().await;
    assert!(!is_orderly(client).await);
    assert!(logged(&gate, "/whole").await["reason"].is_null());
    assert_cut_off(&gate, "/broken", "broken").await;
    assert_cut_off(&gate, "/stopped", "stopped").await;
}

#[tokio::test]
async fn a_quiet_event_stream_has_the_bound_of_a_websocket_in_version_2() {
    let run = async |version, of_events| {
        let service = Scripted::new().await;
        let gate = logging_gate(version, &service.endpoints("http"), "timeout = '2s'");
        let gate = gate
            .set_text("timeouts.stall", "2s")
            .set_text("timeouts.tunnel_idle", "2500ms");
        let gate = gate.start().await;
        let mut events = begin(
            &gate,
            &service,
            "/events HTTP/1.1",
            "text/event-stream; charset=utf-8",
        )
        .await;
        let _page = begin(&gate, &service, "/page HTTP/1.1", "text/html").await;
        let put = "PUT /upload HTTP/1.1\r\nHost: a\r\nContent-Length: 2\r\n\r\nx";
        let _upload = Raw::send(gate.http, put).await;
        assert!(events.0.reply().await.is_none());
        assert_cut_off(&gate, "/events", of_events).await;
        assert_cut_off(&gate, "/page", "service_stalled").await;
        assert_eq!(gate.metric(CUT_OFF).await, 2.0);
        let line = logged(&gate, "/upload").await;
        assert!(
            line["status"] == 408 && line["reason"] == "client_stalled",
            "{line}"
        );
    };
    join!(run(1, "service_stalled"), run(2, "idle"));
}

#[tokio::test]
async fn a_response_is_whole_at_its_declared_length() {
    let service = Scripted::new().await;
    let gate = logging_gate(1, &service.endpoints("h2c"), "").start().await;
    let (reply, _link) = join!(gate.get("/", &[]), async {
        let mut link = service.http2(&[]).await;
        link.message().await;
        link.deliver(&[
            ok(0, 1, &[("content-length", "3")]),
            frame(DATA, 0, 1, b"all"),
        ])
        .await;
        link
    });
    assert_eq!(reply.body, "all");
    assert!(logged(&gate, "/").await["is_cut_off"].is_null());
}
