//! Clients that are slow, silent or too many.

use std::time::{Duration, Instant};

use http::Response;
use http_body::Frame;
use http_body_util::BodyExt as _;
use nix::sys::signal::Signal;
use tokio::{
    io::BufReader,
    net::TcpSocket,
    sync::mpsc::{UnboundedReceiver, unbounded_channel},
    time::timeout,
};

use super::{
    frames::{
        DATA, END_HEADERS, END_STREAM, Frames, PING, PREFACE, SETTINGS, WHOLE, WINDOW_UPDATE,
        frame, head,
    },
    setup::{channel, logged, logging_gate},
};
use crate::gateway::support::{
    Backend, Client, DEADLINE, Gate, Raw, answer, free_address, get, until,
};

const GET: &str = "GET / HTTP/1.1\r\nHost: a\r\n\r\n";
const PUT: &str = "PUT / HTTP/1.1\r\nHost: a\r\nContent-Length: 1\r\nExpect: 100-continue\r\n\r\n";
const ATTEMPTS: &str = "weir_upstream_requests_total";
const SHORT: &str = "300ms";

/// Starts a gate in which only one time limit can end a connection.
async fn gate_with(backend: &Backend, key: &str) -> Gate {
    let mut gate = Gate::new(&backend.requests("timeout = '10min'"));
    for other in ["head", "idle", "stall", "drain", "drain_idle"] {
        gate = gate.set_text(
            &format!("timeouts.{other}"),
            if other == key { SHORT } else { "10min" },
        );
    }
    gate.start().await
}

/// Starts a backend that reads a request, answers `/` without an end, and reports each cancellation.
async fn endless() -> (Backend, UnboundedReceiver<()>) {
    struct Report(tokio::sync::mpsc::UnboundedSender<()>);
    impl Drop for Report {
        fn drop(&mut self) {
            let _ = self.0.send(());
        }
    }
    let (reports, cancelled) = unbounded_channel();
    let backend = Backend::streaming(free_address(), move |request| {
        let report = Report(reports.clone());
        async move {
            let is_silent = request.uri() == "/silent";
            request.into_body().collect().await?;
            let (sender, body) = channel();
            tokio::spawn(async move {
                let _report = report;
                while !is_silent
                    && sender
                        .send(Frame::data(vec![b'x'; 1 << 16].into()))
                        .await
                        .is_ok()
                {}
                sender.closed().await;
            });
            Ok(Response::new(body))
        }
    });
    (backend.await, cancelled)
}

#[tokio::test]
async fn a_head_that_trickles_is_closed_but_an_idle_connection_is_not() {
    let backend = Backend::echo().await;
    let gate = gate_with(&backend, "head").await;
    let (mut unused, mut used) = (
        Raw::send(gate.http, "").await,
        Raw::send(gate.http, GET).await,
    );
    assert_eq!(used.reply().await.unwrap().status, 200);
    let mut slow = Raw::send(gate.http, [GET, "GET / HTTP/1.1\r\nX-A: "].concat()).await;
    until("the connection is closed", async || !slow.write("a").await).await;
    assert_eq!(Raw::send(gate.http, "P").await.rest().await, "");
    for idle in [&mut unused, &mut used] {
        idle.write(GET).await;
        assert_eq!(idle.reply().await.unwrap().status, 200);
    }
}

#[tokio::test]
async fn idle_connections_are_closed() {
    let backend = Backend::echo().await;
    let gate = gate_with(&backend, "idle").await;
    let unused = Raw::send(gate.http, "").await;
    let mut http2 = Frames::send(gate.http, &[]).await;
    Raw::send(gate.http, GET).await.rest().await;
    assert_eq!(unused.rest().await, "");
    http2.wait_for("goaway 0").await;
}

#[tokio::test]
async fn a_body_that_stalls_cancels_the_request_at_the_service() {
    let (backend, mut cancelled) = endless().await;
    let gate = gate_with(&backend, "stall").await;
    let mut is_cancelled = async || timeout(DEADLINE, cancelled.recv()).await.is_ok();
    let upload = Raw::send(
        gate.http,
        "PUT / HTTP/1.1\r\nHost: a\r\nContent-Length: 2\r\n\r\nx",
    )
    .await;
    assert_eq!(upload.rest().await, "");
    assert!(is_cancelled().await);
    let unread = Raw::send(gate.http, GET).await;
    assert!(is_cancelled().await);
    assert!(unread.rest().await.starts_with("HTTP/1.1 200"));
    // This client never opens its window again.
    let mut unread = Frames::send(gate.http, &[head(WHOLE, 1, &[])]).await;
    unread.wait_for("reset").await;
    assert!(is_cancelled().await);
    // The silence of a service may last as long as the route's timeout.
    gate.apply(&backend.requests("timeout = '1s'")).await;
    assert!(
        Client::http1(gate.http)
            .await
            .try_send(get("/silent", &[]))
            .await
            .is_err()
    );
    assert!(is_cancelled().await);
}

/// Starts a gate for 3 connections. Its service answers only GET.
async fn crowded() -> (Backend, Gate) {
    let backend = Backend::with(async |request| {
        if request.method != "GET" {
            std::future::pending::<()>().await;
        }
        answer(200, "")
    })
    .await;
    let gate = Gate::new(&backend.requests("timeout = '10min'")).set("workers", 1);
    let gate = gate.set_text("timeouts.stall", "10min");
    (backend, gate.set("client.max_connections", 3).start().await)
}

#[tokio::test]
async fn above_the_bound_a_connection_with_a_stalled_body_is_closed() {
    let stream = [head(END_HEADERS, 1, &[]), frame(PING, 0, 0, &[0; 8])];
    for is_http2 in [false, true] {
        let (_backend, gate) = crowded().await;
        let mut stalled = Vec::new();
        for _ in 0..3 {
            stalled.push(if is_http2 {
                let mut frames = Frames::send(gate.http, &stream).await;
                frames.wait_for("pong").await;
                frames.0
            } else {
                let mut raw = Raw::send(gate.http, PUT).await;
                assert_eq!(raw.reply().await.unwrap().status, 100);
                raw
            });
        }
        until("another client is served", async || {
            let reply = Raw::send(gate.http, GET).await.reply().await;
            reply.is_some_and(|reply| reply.status == 200)
        })
        .await;
        stalled.remove(0).rest().await;
        let evicted = async || {
            gate.metric(r#"weir_requests_total{reason="evicted"}"#)
                .await
                > 0.0
        };
        until("the request is counted", evicted).await;
    }
}

#[tokio::test]
async fn streams_open_no_more_connections_to_services_than_the_bound() {
    let (backend, gate) = crowded().await;
    let streams = Vec::from_iter((0..20).map(|index| head(WHOLE, 2 * index + 1, &[])));
    let client = Frames::send(gate.http, &streams).await;
    let refused = r#"weir_requests_total{reason="no_connection"}"#;
    gate.metric_reaches(refused, 17.0).await;
    assert!(backend.received().len() <= 3);
    assert_eq!(gate.get("/", &[]).await.status, 503);
    assert_eq!(gate.metric(ATTEMPTS).await, 0.0);
    drop(client);
    let is_served = async || gate.get("/", &[]).await.status == 200;
    until("the connections are free", is_served).await;
}

#[tokio::test]
async fn above_the_bound_the_longest_idle_connection_is_closed() {
    let (backend, gate) = crowded().await;
    let mut all = Vec::new();
    for _ in 0..4 {
        let mut raw = Raw::send(gate.http, GET).await;
        assert_eq!(raw.reply().await.unwrap().status, 200);
        all.push(raw);
    }
    assert_eq!(all.remove(0).rest().await, "");
    for busy in &mut all {
        busy.write(GET.replace("GET", "DELETE")).await;
    }
    until("all are busy", async || backend.received().len() == 7).await;
    assert_eq!(Raw::send(gate.http, GET).await.rest().await, "");
    assert_eq!(gate.metric("weir_connections_dropped_total").await, 1.0);
}

#[tokio::test]
async fn after_a_stop_an_idle_connection_gets_one_more_answer() {
    let backend = Backend::echo().await;
    let mut gate = gate_with(&backend, "").await;
    let mut client = Client::http1(gate.http).await;
    assert_eq!(client.send(get("/", &[])).await.header("connection"), None);
    gate.signal(Signal::SIGTERM);
    let is_last = async || client.send(get("/", &[])).await.header("connection") == Some("close");
    until("an answer ends the connection", is_last).await;
    assert!(gate.ended().await.success());
}

#[tokio::test]
async fn a_stop_waits_neither_for_idle_connections_nor_without_end_for_busy_ones() {
    let (backend, _cancelled) = endless().await;
    for (key, request) in [
        ("drain_idle", "GET /%2f HTTP/1.1\r\nHost: a\r\n\r\n"),
        ("drain", GET),
    ] {
        let mut gate = gate_with(&backend, key).await;
        let _idle = Raw::send(gate.http, "").await;
        let mut later = Raw::send(gate.http, request).await;
        tokio::io::AsyncBufReadExt::fill_buf(&mut later.0)
            .await
            .unwrap();
        gate.signal(Signal::SIGTERM);
        assert!(gate.ended().await.success());
    }
}

#[tokio::test]
async fn a_silent_connection_with_http2_makes_room_at_once() {
    let backend = Backend::echo().await;
    let gate = Gate::new(&backend.requests("")).set("workers", 1);
    let gate = gate
        .set("client.max_connections", 1)
        .set_text("timeouts.drain_idle", "1h");
    let gate = gate.start().await;
    let mut silent = Frames::send(gate.http, &[frame(PING, 0, 0, &[0; 8])]).await;
    silent.wait_for("pong").await;
    assert_eq!(gate.get("/", &[]).await.status, 200);
    silent.0.rest().await;
}

#[tokio::test]
async fn a_response_that_waits_for_its_window_keeps_its_connection_and_its_slot() {
    let backend = Backend::with(async |_| answer(200, "abc")).await;
    let requests = backend.requests("[[limit]]\nname = 'l'\nconcurrent = '1 requests'");
    let gate = Gate::new(&requests).start().await;
    let window_of_one_byte = frame(SETTINGS, 0, 0, &[0, 4, 0, 0, 0, 1]);
    let mut slow = Frames::send(gate.http, &[window_of_one_byte, head(WHOLE, 1, &[])]).await;
    while slow.read().await.unwrap().0 != DATA {}
    assert_eq!(gate.get("/", &[]).await.status, 429);
    slow.0
        .write(frame(WINDOW_UPDATE, 0, 1, &[0, 0, 0, 2]))
        .await;
    while slow.read().await.unwrap() != (DATA, END_STREAM, 1, b"bc".into()) {}
    until("the slot is free", async || {
        gate.get("/", &[]).await.status == 200
    })
    .await;
}

#[tokio::test]
async fn a_client_that_reads_the_end_of_its_response_makes_room_only_when_it_stalls() {
    const BYTES: usize = 60_000;
    let backend = Backend::with(async |_| answer(200, vec![b'x'; BYTES])).await;
    let gate = logging_gate(2, &[backend.url()], "").set("client.max_connections", 1);
    let gate = gate.start().await;
    // With this buffer, most of the response waits in the gate's kernel.
    let socket = TcpSocket::new_v4().unwrap();
    socket.set_recv_buffer_size(4_096).unwrap();
    let mut slow = Raw(BufReader::new(socket.connect(gate.http).await.unwrap()));
    let start = [
        PREFACE.into(),
        frame(SETTINGS, 0, 0, &[]),
        head(WHOLE, 1, &[]),
    ];
    let begun = Instant::now();
    slow.write(start.concat()).await;
    logged(&gate, "/").await;
    until("another client is served", async || {
        Raw::send(gate.http, GET).await.reply().await.is_some()
    })
    .await;
    assert!(
        begun.elapsed() >= Duration::from_millis(900),
        "it had to make room before it stalled"
    );
}
