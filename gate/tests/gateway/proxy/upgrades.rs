//! Switches to the protocols in `upgrades`.

use http_body_util::BodyExt as _;
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncWriteExt as _, copy, split};

use super::setup::{explain, inspected_gate, route};
use crate::gateway::support::{Backend, Gate, Raw, answer, free_address};

/// Starts a service that agrees to any offer, or to the protocol in the query. It then echoes all bytes.
async fn start() -> (Backend, Gate) {
    let backend = Backend::streaming(free_address(), async |mut request| {
        let Some(offer) = request.headers().get("upgrade").cloned() else {
            return Ok(answer(200, ""));
        };
        let chosen = request
            .uri()
            .query()
            .map_or(offer, |name| name.parse().unwrap());
        let body = request.body_mut().collect().await?.to_bytes();
        tokio::spawn(async move {
            let (mut reader, mut writer) =
                split(TokioIo::new(hyper::upgrade::on(request).await.ok()?));
            writer.write_all(&body).await.ok()?;
            copy(&mut reader, &mut writer).await.ok()
        });
        let mut switch = answer(101, "");
        switch.headers_mut().insert("upgrade", chosen);
        Ok(switch)
    })
    .await;
    let routes = route("exec", "/exec", "upgrades = ['spdy/3.1', 'tcp']")
        + &route(
            "office",
            "/office",
            "upgrades = 'tcp'\nfrom = '192.0.2.0/24'",
        );
    let gate = inspected_gate(&backend.requests(&routes)).start().await;
    (backend, gate)
}

async fn offer(gate: &Gate, line: &str, protocols: &str, body: &str) -> Raw {
    let length = body.len();
    let request = format!(
        "{line} HTTP/1.1\r\nHost: a\r\nConnection: Upgrade\r\nUpgrade: {protocols}\r\nContent-Length: {length}\r\n\r\n{body}"
    );
    Raw::send(gate.http, request).await
}

#[tokio::test]
async fn a_listed_protocol_opens_a_tunnel() {
    let (_backend, gate) = start().await;
    for (line, offered, body, chosen) in [
        ("POST /exec", "SPDY/3.1", "", "SPDY/3.1"),
        ("POST /exec", "tcp", "{}", "tcp"),
        ("GET /exec", "h2c, tcp, websocket", "", "tcp"),
        ("GET /exec", "h2c\r\nUpgrade: websocket", "", "websocket"),
    ] {
        let mut raw = offer(&gate, line, offered, body).await;
        let reply = raw.reply().await.unwrap();
        assert_eq!((reply.status, reply.header("upgrade")), (101, Some(chosen)));
        raw.write("ping").await;
        raw.0.shutdown().await.unwrap();
        assert_eq!(raw.rest().await, format!("{body}ping"));
    }
    let (json, _) = explain(&gate, "/exec").await;
    assert_eq!(json["upgrades"][1], "tcp");
}

#[tokio::test]
async fn without_an_agreed_protocol_the_next_request_meets_its_guard() {
    let (_backend, gate) = start().await;
    for (line, offered, status) in [
        ("GET /", "tcp", 200),
        ("GET /exec", "h2c", 200),
        ("GET /exec", "SPDY/2", 200),
        ("POST /exec", "websocket", 200),
        ("GET /office", "tcp", 403),
        ("GET /exec?h2c", "tcp", 502),
        ("GET /exec?tcp,h2c", "tcp", 502),
        ("GET /?h2c", "websocket", 502),
    ] {
        let mut raw = offer(&gate, line, offered, "").await;
        assert_eq!(raw.reply().await.unwrap().status, status, "{line}");
        raw.write("GET /office HTTP/1.1\r\nHost: a\r\n\r\n").await;
        assert_eq!(raw.reply().await.unwrap().status, 403, "{line}");
    }
}
