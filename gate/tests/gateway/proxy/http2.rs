//! HTTP/2 frame by frame: the rules of RFC 9113, and clients that abuse streams.

use std::{
    future::pending,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
};

use http_body_util::BodyExt as _;
use nix::sys::signal::Signal;

use super::{frames::*, setup::echo_gate};
use crate::gateway::support::{Backend, Client, Gate, answer, free_address, get, until};

const CANCEL: [u8; 4] = [0, 0, 0, 8];

#[tokio::test]
async fn frames_that_break_the_protocol_get_its_errors() {
    let (backend, gate) = echo_gate("").await;
    let one = |kind, flags, stream, payload: &[u8]| vec![frame(kind, flags, stream, payload)];
    let with = |name, value| vec![head(WHOLE, 1, &[(name, value)])];
    let then = |next: Vec<u8>| vec![head(END_HEADERS, 1, &[]), next];
    let bare = |pairs: &[(&str, &str)]| one(HEADERS, WHOLE, 1, &fields(pairs));
    let cases = [
        ("ping", one(PING, 0, 0, &[0; 8]), "pong"),
        (
            "unknown frame",
            vec![frame(99, 0, 0, &[0]), frame(PING, 0, 0, &[0; 8])],
            "pong",
        ),
        ("short ping", one(PING, 0, 0, &[0; 6]), "goaway"),
        ("ping on a stream", one(PING, 0, 1, &[0; 8]), "goaway 1"),
        ("data without a stream", one(DATA, 0, 0, b"x"), "goaway 1"),
        ("data on an idle stream", one(DATA, 0, 1, b"x"), "goaway 1"),
        (
            "reset of an idle stream",
            one(RESET, 0, 1, &CANCEL),
            "goaway 1",
        ),
        ("even stream", vec![head(WHOLE, 2, &[])], "goaway 1"),
        (
            "falling streams",
            vec![head(END_HEADERS, 5, &[]), head(WHOLE, 3, &[])],
            "goaway 1",
        ),
        (
            "frame too large",
            then(frame(DATA, 0, 1, &[0; 16_385])),
            "goaway 6",
        ),
        (
            "padding too long",
            then(frame(DATA, 8, 1, &[9, 0])),
            "goaway 1",
        ),
        ("broken HPACK", one(HEADERS, WHOLE, 1, &[0x80]), "goaway"),
        (
            "lone continuation",
            one(CONTINUATION, END_HEADERS, 1, &[]),
            "goaway 1",
        ),
        (
            "interrupted head",
            vec![head(0, 1, &[]), frame(PING, 0, 0, &[0; 8])],
            "goaway 1",
        ),
        (
            "endless head",
            [
                vec![head(0, 1, &[])],
                vec![frame(CONTINUATION, 0, 1, &[]); 999],
            ]
            .concat(),
            "goaway 11",
        ),
        ("odd settings", one(SETTINGS, 0, 0, &[0; 3]), "goaway"),
        (
            "push is 2",
            one(SETTINGS, 0, 0, &[0, 2, 0, 0, 0, 2]),
            "goaway 1",
        ),
        (
            "push from a client",
            then(frame(PUSH_PROMISE, END_HEADERS, 1, &[0, 0, 0, 2])),
            "goaway 1",
        ),
        (
            "window grows by 0",
            one(WINDOW_UPDATE, 0, 0, &[0; 4]),
            "goaway 1",
        ),
        (
            "window overflows",
            one(WINDOW_UPDATE, 0, 0, &[127, 255, 255, 255]),
            "goaway 3",
        ),
        (
            "stream 101",
            (0..101)
                .map(|n| head(END_HEADERS, 2 * n + 1, &[]))
                .collect(),
            "reset 7",
        ),
        (
            "transfer-encoding",
            with("transfer-encoding", "chunked"),
            "reset 1",
        ),
        ("connection", with("connection", "close"), "reset 1"),
        ("te", with("te", "gzip"), "reset 1"),
        ("two paths", with(":path", "/b"), "reset 1"),
        ("status", with(":status", "200"), "reset 1"),
        (
            "no method",
            bare(&[(":scheme", "http"), (":path", "/")]),
            "reset 1",
        ),
        (
            "no path",
            bare(&[(":method", "GET"), (":scheme", "http"), (":authority", "a")]),
            "reset 1",
        ),
        (
            "no host",
            bare(&[(":method", "GET"), (":scheme", "http"), (":path", "/")]),
            "400",
        ),
        ("another host", with("host", "b"), "400"),
        (
            "length without a body",
            with("content-length", "1"),
            "reset 1",
        ),
    ];
    for (name, frames, expected) in cases {
        let event = Frames::send(gate.http, &frames).await.event().await;
        assert!(event.starts_with(expected), "{name}: {event}");
    }
    for (name, value) in [("X-Upper", "a"), ("x-a", "a\r\nx-b: b"), (":other", "a")] {
        let event = Frames::send(gate.http, &with(name, value))
            .await
            .event()
            .await;
        assert!(
            event.starts_with("goaway") || event == "reset 1",
            "{name}: {event}"
        );
    }
    assert_eq!(backend.received().len(), 0);
    assert_eq!(
        Frames::send(gate.http, &with("host", "a"))
            .await
            .event()
            .await,
        "200"
    );
}

#[tokio::test]
async fn a_body_that_differs_from_its_length_never_completes_at_the_service() {
    let counts = Arc::<[AtomicUsize; 2]>::default();
    let counted = counts.clone();
    let backend = Backend::streaming(free_address(), move |request| {
        let counted = counted.clone();
        async move {
            let is_complete = request.into_body().collect().await.is_ok();
            counted[usize::from(is_complete)].fetch_add(1, Relaxed);
            Ok(answer(200, ""))
        }
    });
    let backend = backend.await;
    let gate = Gate::new(&backend.requests("")).start().await;
    let more = frame(DATA, END_STREAM, 1, b"x");
    for (length, first, last) in [
        (Some("0"), "", &more),
        (Some("3"), "abc", &more),
        (Some("5"), "abc", &more),
        (None, "abc", &frame(RESET, 0, 1, &[0; 4])),
    ] {
        let length = length.map(|length| ("content-length", length));
        let start = [
            head(END_HEADERS, 1, length.as_slice()),
            frame(DATA, 0, 1, first.as_bytes()),
            frame(PING, 0, 0, &[0; 8]),
        ];
        let mut client = Frames::send(gate.http, &start).await;
        // A late worker would read the end together with the head, and never begin the request.
        assert_eq!(client.event().await, "pong");
        // The gate forwards what it has, and the service is done with another request.
        assert_eq!(gate.get("/", &[]).await.status, 200);
        client.0.write(last).await;
        if length.is_some() {
            assert_eq!(client.event().await, "reset 1");
        }
    }
    gate.metric_reaches("weir_requests_total", 8.0).await;
    until("requests break off", async || counts[0].load(Relaxed) > 0).await;
    assert_eq!(counts[1].load(Relaxed), 4);
    let exact = [
        head(END_HEADERS, 1, &[("content-length", "3")]),
        frame(DATA, 0, 1, b"abc"),
        frame(HEADERS, WHOLE, 1, &fields(&[("x-trailer", "a")])),
    ];
    assert_eq!(Frames::send(gate.http, &exact).await.event().await, "200");
}

#[tokio::test]
async fn reset_streams_cost_the_address_limits_and_end_with_goaway() {
    let backend = Backend::with(async |_| pending().await).await;
    let limit = "[[limit]]\nname = 'address'\nper = ['address']\nrate = '10 requests/day'\nburst = '10 requests'";
    let gate = Gate::new(&backend.requests(limit)).start().await;
    let reset = |number: u32| {
        [
            head(WHOLE, 2 * number + 1, &[]),
            frame(RESET, 0, 2 * number + 1, &CANCEL),
        ]
        .concat()
    };
    let _client = Frames::send(gate.http, &Vec::from_iter((0..10).map(reset))).await;
    gate.metric_reaches(r#"weir_requests_total{reason="cancelled"}"#, 10.0)
        .await;
    assert_eq!(gate.get("/", &[]).await.status, 429);

    gate.apply(&backend.requests("")).await;
    let mut flood = Frames::send(gate.http, &Vec::from_iter((0..1_000).map(reset))).await;
    flood.wait_for("goaway").await;
    // This client never has so many at once that they queue.
    let mut paced = Frames::send(gate.http, &[]).await;
    for round in 0..4 {
        paced
            .0
            .write(Vec::from_iter(
                (50 * round..50 * round + 50).flat_map(reset),
            ))
            .await;
        paced.0.write(frame(PING, 0, 0, &[0; 8])).await;
        assert_eq!(paced.event().await, "pong");
    }
    paced.0.write(reset(200)).await;
    paced.wait_for("goaway").await;
    paced.wait_for("closed").await;
}

#[tokio::test]
async fn a_stop_sends_goaway_and_completes_open_streams() {
    let (_backend, mut gate) = echo_gate("").await;
    let start = [head(END_HEADERS, 1, &[]), frame(PING, 0, 0, &[0; 8])];
    let mut client = Frames::send(gate.http, &start).await;
    client.wait_for("pong").await;
    gate.signal(Signal::SIGTERM);
    client.wait_for("goaway 0").await;
    client.0.write(frame(DATA, END_STREAM, 1, b"x")).await;
    client.wait_for("200").await;
    drop(client);
    assert!(gate.ended().await.success());
}

#[tokio::test]
async fn a_service_with_http1_gets_a_host_and_one_line_of_cookies() {
    let (_backend, gate) = echo_gate("").await;
    let request = get("/a?b", &[("cookie", "a=1"), ("cookie", "b=2")]);
    let echo = Client::http2(gate.http).await.send(request).await.json();
    assert_eq!(
        [
            &echo["target"],
            &echo["headers"]["host"],
            &echo["headers"]["cookie"]
        ],
        ["/a?b", "gate.test", "a=1; b=2"]
    );
}
