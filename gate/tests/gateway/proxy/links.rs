//! Connections to services: their limits, their ends, and small frames.

use tokio::join;

use super::{
    frames::*,
    scripted::{Scripted, ok},
    setup::{logged, logging_gate, service},
};
use crate::gateway::support::{Gate, request};

const REFUSED_STREAM: [u8; 4] = [0, 0, 0, 7];
/// The settings of a peer that reads no bodies yet.
const CLOSED_WINDOW: [u8; 6] = [0, 4, 0, 0, 0, 0];

/// Returns the frames that open the windows of the connection and the first stream by 16 MB.
fn open_windows() -> Vec<u8> {
    [0, 1]
        .map(|stream| frame(WINDOW_UPDATE, 0, stream, &[1, 0, 0, 0]))
        .concat()
}

#[tokio::test]
async fn only_an_unprocessed_post_with_a_small_body_is_repeated() {
    let goaway = |last| frame(GOAWAY, 0, 0, &[0, 0, 0, last, 0, 0, 0, 0]);
    let refusal = frame(RESET, 0, 1, &REFUSED_STREAM);
    for (end, orders, reason) in [
        (&refusal, 5_000, None),
        (&goaway(0), 1, None),
        (&refusal, 20_000, Some("unprocessed")),
        (&goaway(1), 1, Some("broken")),
        (&frame(RESET, 0, 1, &[0, 0, 0, 2]), 1, Some("broken")),
    ] {
        let service = Scripted::new().await;
        let gate = logging_gate(1, &service.endpoints("h2c"), "").start().await;
        let body = "order".repeat(orders);
        let (reply, ()) = join!(gate.send(request("POST", "/", &[], &body)), async {
            let mut link = service.http2(&[]).await;
            link.wait_for("answer").await;
            link.0.write(open_windows()).await;
            link.message().await;
            link.0.write(end).await;
            if reason.is_none() {
                if *end != refusal {
                    link = service.http2(&[]).await;
                }
                let (stream, repeated) = link.message().await;
                assert!(repeated == body.as_bytes());
                link.deliver(&[ok(END_STREAM, stream, &[])]).await;
            }
        });
        assert_eq!(reply.status, reason.map_or(200, |_| 502));
        assert_eq!(logged(&gate, "/").await["reason"].as_str(), reason);
        let blamed = gate
            .metric(r#"weir_upstream_requests_total{outcome="broken"}"#)
            .await;
        assert_eq!(blamed > 0.0, reason == Some("broken"));
    }
}

#[tokio::test]
async fn requests_above_the_stream_limit_of_a_service_get_further_connections_up_to_the_bound() {
    let service = Scripted::new().await;
    let gate = logging_gate(1, &service.endpoints("h2c"), "");
    let gate = gate.set("client.max_connections", 3).start().await;
    let requests = Vec::from_iter((0..7).map(|index| head(WHOLE, 2 * index + 1, &[])));
    let _client = Frames::send(gate.http, &requests).await;
    let mut links = Vec::new();
    for _ in 0..3 {
        let mut link = service.http2(&[0, 3, 0, 0, 0, 2]).await;
        assert_eq!([link.message().await.0, link.message().await.0], [1, 3]);
        links.push(link);
    }
    gate.metric_reaches(r#"weir_requests_total{reason="no_connection"}"#, 1.0)
        .await;
}

#[tokio::test]
async fn small_frames_wait_for_a_reader_that_pauses_in_both_directions() {
    let service = Scripted::new().await;
    let gate = logging_gate(2, &service.endpoints("h2c"), "").start().await;
    let bytes = Vec::from_iter((0..=u8::MAX).cycle().take(60_000));
    let mut frames = Vec::from_iter(bytes.iter().map(|&byte| frame(DATA, 0, 1, &[byte])));
    frames.push(frame(DATA, END_STREAM, 1, &[]));
    let start = [
        frame(SETTINGS, 0, 0, &CLOSED_WINDOW),
        head(END_HEADERS, 1, &[]),
    ];
    let mut client = Frames::send(gate.http, &start).await;
    let mut link = service.http2(&CLOSED_WINDOW).await;
    link.wait_for("answer").await;
    let pass = async |sender: &mut Frames, reader: &mut Frames| {
        sender.deliver(&frames).await;
        reader.0.write(open_windows()).await;
        assert!(reader.message().await.1 == bytes);
    };
    pass(&mut client, &mut link).await;
    link.0.write(ok(0, 1, &[])).await;
    pass(&mut link, &mut client).await;
}

#[tokio::test]
async fn an_unused_connection_ends_at_the_shorter_of_idle_and_the_announced_timeout() {
    for (idle, announced) in [("1h", 1), ("100ms", 3_600)] {
        let backend = Scripted::new().await;
        let requests = service(&backend.endpoints("http"), &format!("idle = '{idle}'"));
        let gate = Gate::new(&requests).start().await;
        join!(gate.get("/", &[]), async {
            let (mut link, _) = backend.http1().await;
            link.write(format!(
                "HTTP/1.1 204 No Content\r\nKeep-Alive: timeout={announced}\r\n\r\n"
            ))
            .await;
            assert_eq!(link.rest().await, "");
        });
    }
}

#[tokio::test]
async fn a_client_of_http2_gets_a_few_early_hints_before_the_response() {
    let page = [
        (":method", "GET"),
        (":scheme", "http"),
        (":path", "/"),
        (":authority", "a"),
        ("accept", "text/html"),
    ];
    for scheme in ["http", "h2c"] {
        let service = Scripted::new().await;
        let gate = logging_gate(2, &service.endpoints(scheme), "")
            .start()
            .await;
        let mut client = Frames::send(gate.http, &[frame(HEADERS, WHOLE, 1, &fields(&page))]).await;
        let (mut link, hint, response) = if scheme == "http" {
            let hint =
                "HTTP/1.1 103 Early Hints\r\nLink: </a.css>\r\nConnection: keep-alive\r\n\r\n";
            (
                service.http1().await.0,
                hint.into(),
                "HTTP/1.1 200 OK\r\n\r\n".into(),
            )
        } else {
            let mut link = service.http2(&[]).await;
            link.message().await;
            let hint = fields(&[(":status", "103"), ("link", "</a.css>")]);
            (
                link.0,
                frame(HEADERS, END_HEADERS, 1, &hint),
                ok(END_STREAM, 1, &[]),
            )
        };
        for _ in 0..4 {
            link.write(&hint).await;
            assert_eq!(client.event().await, "answer", "{scheme}");
        }
        link.write([hint, response].concat()).await;
        assert_eq!(client.event().await, "200", "{scheme}");
    }
}

#[tokio::test]
async fn a_connection_on_which_a_client_has_signed_in_serves_nobody_else() {
    let service = Scripted::new().await;
    let requests = self::service(&service.endpoints("http"), "idle = '1h'");
    let gate = Gate::new(&requests).set("workers", 1).start().await;
    let ok = "HTTP/1.1 200 OK\r\ncontent-length: 0\r\n\r\n";
    for (headers, body) in [
        (&[("authorization", "NTLM YWRh")][..], ""),
        (&[("authorization", "negotiate\tYWRh")], "a body"),
        (
            &[
                ("authorization", "Basic YTpi"),
                ("authorization", "Kerberos YWRh"),
            ],
            "",
        ),
    ] {
        let (reply, link) = join!(gate.send(request("POST", "/", headers, body)), async {
            let (mut link, _) = service.http1().await;
            link.write(ok).await;
            link
        });
        assert_eq!(reply.status, 200);
        assert_eq!(link.rest().await, body, "{headers:?}");
    }
}
