//! The budget of buffered bytes, and the end of requests whose bytes still wait.

use std::{
    net::SocketAddr,
    time::{Duration, Instant},
};

use tokio::{
    io::{AsyncBufReadExt as _, BufReader},
    net::TcpSocket,
};

use super::{
    frames::{DATA, END_HEADERS, Frames, SETTINGS, WHOLE, frame, head},
    scripted::{Scripted, next_head, ok},
    setup::{self, logged, logging_gate},
};
use crate::gateway::support::{Backend, Gate, Raw, answer, until};

const BUFFERED: &str = "weir_buffered_bytes";
const EVICTED: &str = r#"weir_responses_cut_off_total{reason="evicted"}"#;
/// More than the kernel takes for a peer that does not read.
const LONG_BYTES: usize = 30 << 20;

/// Returns a gate that ends stalled bodies only for its budget of 1 MB.
async fn small_gate(endpoints: &[String], more: &str) -> Gate {
    let gate = logging_gate(2, endpoints, &format!("timeout = '10min'\n{more}"));
    let gate = gate.set_text("client.max_buffered", "1 MB");
    gate.set_text("timeouts.stall", "10min").start().await
}

/// Sends a request, and reads only the first bytes of the response.
async fn stalled_download(gate: SocketAddr, path: &str) -> Raw {
    let socket = TcpSocket::new_v4().unwrap();
    socket.set_recv_buffer_size(4_096).unwrap();
    let mut raw = Raw(BufReader::new(socket.connect(gate).await.unwrap()));
    raw.write(format!("GET {path} HTTP/1.1\r\nHost: a\r\n\r\n"))
        .await;
    raw.0.fill_buf().await.unwrap();
    raw
}

#[tokio::test]
async fn stalled_downloads_give_way_and_a_client_that_reads_gets_every_byte() {
    let content = bytes::Bytes::from(vec![b'x'; LONG_BYTES]);
    let backend = Backend::with(move |_| {
        let mut response = answer(200, content.clone());
        response
            .headers_mut()
            .insert("connection", "close".parse().unwrap());
        async { response }
    })
    .await;
    let gate = small_gate(&[backend.url()], "").await;
    let mut stalled = Vec::new();
    while gate.metric(EVICTED).await == 0.0 {
        assert!(stalled.len() < 200, "nothing gives way");
        stalled.push(stalled_download(gate.http, "/stalled").await);
        if gate.metric("weir_buffer_shortages_total").await > 0.0 {
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    }
    assert_eq!(logged(&gate, "/stalled").await["reason"], "evicted");
    gate.logs("max_buffered").await;
    // The parts of a batch are counted when they have been read, so they may pass the bound.
    assert!(gate.metric(BUFFERED).await <= 1.2e6);
    drop(stalled);
    assert_eq!(gate.get("/", &[]).await.body.len(), LONG_BYTES);
    gate.metric_falls_to_zero(BUFFERED).await;
}

#[tokio::test]
async fn an_unused_connection_to_a_service_frees_its_buffers_and_stays_open() {
    let service = Scripted::new().await;
    let gate = logging_gate(2, &service.endpoints("http"), "")
        .start()
        .await;
    let request = "GET / HTTP/1.1\r\nHost: a\r\n\r\n";
    let body = "x".repeat(1 << 20);
    let response = format!(
        "HTTP/1.1 200 OK\r\nContent-Length: {}\r\n\r\n{body}",
        body.len()
    );
    let mut client = Raw::send(gate.http, request).await;
    let (mut link, _) = service.http1().await;
    for _ in 0..3 {
        let (_, reply) = tokio::join!(link.write(&response), client.reply());
        assert!(reply.unwrap().body == body);
        gate.metric_falls_to_zero(BUFFERED).await;
        client.write(request).await;
        assert!(next_head(&mut link).await.starts_with("GET / "));
    }
}

#[tokio::test]
async fn a_connection_that_its_service_has_closed_frees_its_buffers_before_it_expires() {
    let service = Scripted::new().await;
    let requests = setup::service(&service.endpoints("http"), "idle = '10min'");
    let gate = Gate::new(&requests).start().await;
    let mut client = Raw::send(gate.http, "GET / HTTP/1.1\r\nHost: a\r\n\r\n").await;
    let (mut link, _) = service.http1().await;
    let head = format!("HTTP/1.1 200 OK\r\nContent-Length: {LONG_BYTES}\r\n\r\n");
    let respond = async move { link.write(head + &"x".repeat(LONG_BYTES)).await };
    let (_, reply) = tokio::join!(respond, client.reply());
    assert_eq!(reply.unwrap().body.len(), LONG_BYTES);
    gate.metric_falls_to_zero(BUFFERED).await;
}

#[tokio::test]
async fn an_upload_that_its_service_does_not_read_gives_way() {
    let service = Scripted::new().await;
    let gate = small_gate(&service.endpoints("http"), "max_body = 'unlimited'").await;
    let start = [frame(SETTINGS, 1, 0, &[]), head(END_HEADERS, 1, &[])];
    let mut client = Frames::send(gate.http, &start).await;
    let _link = service.http1().await;
    // The window of the stream allows them all.
    client
        .0
        .write(frame(DATA, 0, 1, &[0; 16_000]).repeat(780))
        .await;
    assert_eq!(logged(&gate, "/").await["reason"], "evicted");
    gate.metric_falls_to_zero(BUFFERED).await;
}

#[tokio::test]
async fn responses_of_a_service_with_http2_count_in_the_budget() {
    let service = Scripted::new().await;
    let gate = small_gate(&service.endpoints("h2c"), "").await;
    let streams = (0..5).map(|index| head(WHOLE, 2 * index + 1, &[]));
    let no_window = frame(SETTINGS, 0, 0, &[0, 4, 0, 0, 0, 0]);
    let _client = Frames::send(
        gate.http,
        &Vec::from_iter([no_window].into_iter().chain(streams)),
    )
    .await;
    let mut link = service.http2(&[]).await;
    for _ in 0..5 {
        let (stream, _) = link.message().await;
        link.0
            .write(
                [
                    ok(0, stream, &[]),
                    frame(DATA, 0, stream, &[0; 16_000]).repeat(16),
                ]
                .concat(),
            )
            .await;
    }
    gate.metric_reaches(EVICTED, 5.0).await;
    gate.metric_falls_to_zero(BUFFERED).await;
}

#[tokio::test]
async fn a_body_that_a_limit_cannot_hold_gets_503() {
    let backend = Backend::echo().await;
    let limit = "max_body = '2 MB'\n[[limit]]\nname = 'l'\nroutes = ['all']\nper = ['body:model']\nrate = '9 requests/s'";
    let gate = small_gate(&[backend.url()], limit).await;
    gate.logs("more than half of `max_buffered`").await;
    for (length, status) in [(1_500_000, 503), (100_000, 200)] {
        let body = format!(r#"{{"model":"a","text":"{}"}}"#, "x".repeat(length));
        let head = format!(
            "POST / HTTP/1.1\r\nHost: a\r\nContent-Length: {}\r\n\r\n",
            body.len()
        );
        let reply = Raw::send(gate.http, head + &body).await.reply().await;
        assert_eq!(reply.unwrap().status, status);
    }
    assert_eq!(
        gate.metric(r#"weir_requests_total{reason="no_memory"}"#)
            .await,
        1.0
    );
}

#[tokio::test]
async fn a_response_whose_last_bytes_are_not_sent_is_logged_as_cut_off() {
    // A fixed response is one part, so hyper has all of it at once. Pipelining fills the kernel's buffer.
    let respond = format!(
        "respond = {{ status = 200, body = '{}' }}",
        "x".repeat(4_000)
    );
    let gate = Gate::new(&format!(
        "version = 2\n[[route]]\nname = 'all'\npath = '/'\n{respond}"
    ));
    let gate = gate
        .set("workers", 1)
        .set_text("timeouts.stall", "1s")
        .start()
        .await;
    let mut client = stalled_download(gate.http, "/").await;
    client
        .write("GET / HTTP/1.1\r\nHost: a\r\n\r\n".repeat(3_000))
        .await;
    gate.metric_reaches(
        r#"weir_responses_cut_off_total{reason="client_stalled"}"#,
        1.0,
    )
    .await;
}

#[tokio::test]
async fn a_client_that_writes_its_whole_body_first_gets_the_refusal() {
    let backend = Backend::echo().await;
    let gate = logging_gate(2, &[backend.url()], "").start().await;
    let mut client = Raw::send(
        gate.http,
        format!("PUT / HTTP/1.1\r\nHost: a\r\nContent-Length: {LONG_BYTES}\r\n\r\n"),
    )
    .await;
    assert!(
        client.write(vec![0; LONG_BYTES]).await,
        "the gate has stopped reading"
    );
    assert_eq!(client.reply().await.unwrap().status, 413);
}

#[tokio::test]
async fn a_refused_client_cannot_keep_its_connection_by_sending() {
    let backend = Backend::echo().await;
    let gate = logging_gate(2, &[backend.url()], "")
        .set_text("timeouts.stall", "1s")
        .start()
        .await;
    let mut client = Raw::send(
        gate.http,
        format!("PUT / HTTP/1.1\r\nHost: a\r\nContent-Length: {LONG_BYTES}\r\n\r\n"),
    )
    .await;
    assert_eq!(client.reply().await.unwrap().status, 413);
    until("the gate closes", async || !client.write("x").await).await;
}

#[tokio::test]
async fn a_body_that_trickles_into_a_limit_gives_way() {
    let backend = Backend::echo().await;
    let limit =
        "[[limit]]\nname = 'l'\nroutes = ['all']\nper = ['body:model']\nrate = '1k requests/s'";
    let gate = small_gate(&[backend.url()], limit).await;
    let post =
        |length| format!("POST / HTTP/1.1\r\nHost: a\r\nContent-Length: {length}\r\n\r\n{{}}");
    let mut trickling = Raw::send(gate.http, post(700_000) + &" ".repeat(600_000)).await;
    until("the body is held", async || {
        gate.metric(BUFFERED).await >= 6e5
    })
    .await;
    until("another body is read", async || {
        trickling.write(" ").await;
        let mut other = Raw::send(gate.http, post(500_002) + &" ".repeat(500_000)).await;
        other.reply().await.is_some_and(|reply| reply.status == 200)
    })
    .await;
    assert!(
        gate.metric(r#"weir_requests_total{reason="evicted"}"#)
            .await
            >= 1.0
    );
}

#[tokio::test]
async fn a_slow_reader_gets_the_end_of_a_response_whose_request_was_not_read() {
    const BYTES: usize = 8 << 20;
    let service = Scripted::new().await;
    let gate = logging_gate(2, &service.endpoints("http"), "")
        .start()
        .await;
    let socket = TcpSocket::new_v4().unwrap();
    socket.set_recv_buffer_size(4_096).unwrap();
    let mut client = Raw(BufReader::new(socket.connect(gate.http).await.unwrap()));
    client
        .write("PUT / HTTP/1.1\r\nHost: a\r\nConnection: close\r\nContent-Length: 9\r\n\r\nx")
        .await;
    let (mut link, _) = service.http1().await;
    let response = format!(
        "HTTP/1.1 200 OK\r\nContent-Length: {BYTES}\r\n\r\n{}",
        "x".repeat(BYTES)
    );
    let (_, reply) = tokio::join!(link.write(response), client.reply());
    assert_eq!(reply.expect("the whole response").body.len(), BYTES);
}

#[tokio::test]
async fn the_reset_of_a_refused_upload_follows_its_response_after_a_pause() {
    let backend = Backend::echo().await;
    let gate = logging_gate(2, &[backend.url()], "").start().await;
    let length = LONG_BYTES.to_string();
    let request = head(END_HEADERS, 1, &[("content-length", &length)]);
    let sent_at = Instant::now();
    let mut client = Frames::send(gate.http, &[request]).await;
    assert_eq!(client.event().await, "answer");
    assert_eq!(client.event().await, "reset 0");
    assert!(sent_at.elapsed() >= Duration::from_secs(1));
}
