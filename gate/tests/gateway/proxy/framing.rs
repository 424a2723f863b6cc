//! Requests in HTTP/1 whose end or target two servers could see differently.

use super::setup::{echo_gate, echo_gate_of_format_1, route};
use crate::gateway::support::Raw;

const NEXT: &str = "GET /next HTTP/1.1\r\nHost: a\r\n\r\n";

fn post(headers: &str, body: &str) -> String {
    format!("POST /first HTTP/1.1\r\nHost: a\r\n{headers}\r\n\r\n{body}")
}

#[tokio::test]
async fn ambiguous_requests_get_400_and_end_their_connection() {
    let (backend, gate) = echo_gate("").await;
    let chunks = "1\r\nx\r\n0\r\n\r\n";
    for request in [
        post("Transfer-Encoding: gzip, chunked", chunks),
        post(
            "Transfer-Encoding: chunked\r\nTransfer-Encoding: chunked",
            chunks,
        ),
        post("Transfer-Encoding: chunked, gzip", chunks),
        post("Transfer-Encoding: identity", chunks),
        post("Transfer-Encoding: chunked", chunks).replace("1.1", "1.0"),
        post("Transfer-Encoding: chunked", "1\nx\r\n0\r\n\r\n"),
        post("Transfer-Encoding: chunked", "1\r\nxy\r\n0\r\n\r\n"),
        post("Transfer-Encoding: chunked", "fffffffffffffffff\r\nx"),
        post("Content-Length: 1\r\nContent-Length: 2", "xy"),
        post("Content-Length: +5", "12345"),
        post("Content-Length : 1", "x"),
        post("X-Folded: a\r\n b", ""),
        post("X-Null: a\0b", ""),
        post("Host: a", ""),
        "GET / HTTP/1.1\r\n\r\n".into(),
        "GET http://a:81/ HTTP/1.1\r\nHost: a\r\n\r\n".into(),
        "GET / HTTP/1.1\r\nHost:\r\n\r\n".into(),
        "GET / HTTP/1.1\r\nHost: a@b\r\n\r\n".into(),
        "GET / HTTP/1.1\r\nHost: a:b/c\r\n\r\n".into(),
        "GET http://a/ HTTP/1.1\r\n\r\n".into(),
        "GET http://b/ HTTP/1.1\r\nHost: a\r\n\r\n".into(),
        "GET * HTTP/1.1\r\nHost: a\r\n\r\n".into(),
    ] {
        let mut raw = Raw::send(gate.http, request.clone() + NEXT).await;
        assert_eq!(
            raw.reply().await.map(|reply| reply.status),
            Some(400),
            "{request}"
        );
        assert_eq!(raw.rest().await, "", "{request}");
    }
    assert_eq!(backend.received().len(), 0);
}

#[tokio::test]
async fn a_length_beside_chunks_is_dropped_and_ends_the_connection() {
    let (backend, gate) = echo_gate("").await;
    for headers in [
        "Content-Length: 3\r\nTransfer-Encoding: chunked",
        "Transfer-Encoding: chunked\r\nContent-Length: 3",
    ] {
        let mut raw = Raw::send(gate.http, post(headers, "1\r\nx\r\n0\r\n\r\n") + NEXT).await;
        let echo = raw.reply().await.unwrap().json();
        assert_eq!(echo["body"], "x");
        assert_eq!(echo["headers"]["transfer-encoding"], "chunked");
        assert!(echo["headers"]["content-length"].is_null());
        assert_eq!(raw.rest().await, "");
    }
    assert_eq!(backend.received().len(), 2);
}

#[tokio::test]
async fn unusual_but_clear_requests_are_forwarded_in_the_common_form() {
    let (_backend, gate) = echo_gate("").await;
    let mut raw = Raw::send(gate.http, "").await;
    for (request, part, expected) in [
        (
            "GET / HTTP/1.1\nHost: a\nX-A: 1\n\n",
            "/headers/x-a",
            Some("1"),
        ),
        (
            "GET http://a/b?c HTTP/1.1\r\nHost: A\r\n\r\n",
            "/target",
            Some("/b?c"),
        ),
        (
            "GET http://a HTTP/1.1\r\nHost: a\r\n\r\n",
            "/target",
            Some("/"),
        ),
        (
            "GET http://a?b HTTP/1.1\r\nHost: a\r\n\r\n",
            "/target",
            Some("/?b"),
        ),
        (
            "GET / HTTP/1.0\r\nHost: a\r\nConnection: keep-alive\r\n\r\n",
            "/method",
            Some("GET"),
        ),
        (
            "GET / HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: Chunked\r\n\r\n1;a=b\r\nx\r\n0\r\nX-A: 1\r\n\r\n",
            "/body",
            Some("x"),
        ),
        (
            "GET / HTTP/1.1\r\nHost: a\r\nConnection: Upgrade, HTTP2-Settings\r\nUpgrade: h2c\r\nHTTP2-Settings: AA\r\n\r\n",
            "/headers/upgrade",
            None,
        ),
        (
            "PUT / HTTP/1.1\r\nHost: a\r\nConnection: host, content-length\r\nContent-Length: 1\r\n\r\nx",
            "/headers/content-length",
            Some("1"),
        ),
    ] {
        raw.write(request).await;
        let echo = raw.reply().await.expect(request).json();
        assert_eq!(
            echo.pointer(part).and_then(|value| value.as_str()),
            expected,
            "{request}"
        );
    }
}

#[tokio::test]
async fn a_refused_body_is_never_read_as_a_request() {
    let (backend, gate) = echo_gate("methods = ['GET']").await;
    let smuggled = NEXT.replace("next", "smuggled");
    let head = |length: usize| post(&format!("Content-Length: {length}"), "");
    let mut raw = Raw::send(gate.http, head(smuggled.len()) + &smuggled + NEXT).await;
    assert_eq!(raw.reply().await.unwrap().status, 405);
    assert_eq!(raw.reply().await.unwrap().json()["target"], "/next");

    let long = smuggled.repeat(3_000);
    let chunk = format!("{:x}\r\n{long}\r\n0\r\n\r\n", long.len());
    for request in [
        head(long.len()) + &long,
        post("Transfer-Encoding: chunked", &chunk),
        head(1_000) + &smuggled,
        post("Content-Length: 1000\r\nExpect: 100-continue", ""),
    ] {
        let mut raw = Raw::send(gate.http, request + NEXT).await;
        let reply = raw.reply().await.unwrap();
        assert_eq!(
            (reply.status, reply.header("connection")),
            (405, Some("close"))
        );
        assert_eq!(raw.rest().await, "");
    }
    assert_eq!(backend.received().len(), 1);
}

#[tokio::test]
async fn an_admitted_client_is_asked_for_its_body() {
    let (_backend, gate) = echo_gate("").await;
    let mut raw = Raw::send(
        gate.http,
        post("Content-Length: 1\r\nExpect: 100-continue", ""),
    )
    .await;
    assert_eq!(raw.reply().await.unwrap().status, 100);
    raw.write("x").await;
    assert_eq!(raw.reply().await.unwrap().json()["body"], "x");
}

#[tokio::test]
async fn no_tunnel_opens_without_the_consent_of_the_service() {
    let (backend, gate) = echo_gate(&route("next", "/next", "from = '192.0.2.0/24'")).await;
    let upgrade = "GET / HTTP/1.1\r\nHost: a\r\nConnection: upgrade\r\nUpgrade: websocket\r\n\r\n";
    let mut raw = Raw::send(gate.http, [upgrade, NEXT].concat()).await;
    assert_eq!(
        raw.reply().await.unwrap().json()["headers"]["upgrade"],
        "websocket"
    );
    assert_eq!(raw.reply().await.unwrap().status, 403);
    for request in [
        "CONNECT a:80 HTTP/1.1\r\nHost: a:80\r\n\r\n",
        "TRACE / HTTP/1.1\r\nHost: a\r\n\r\n",
    ] {
        let reply = Raw::send(gate.http, request).await.reply().await.unwrap();
        assert_eq!(reply.status, 405);
        assert!(reply.header("allow").is_some());
    }
    assert_eq!(backend.received().len(), 1);
}

#[tokio::test]
async fn route_and_service_get_the_same_path() {
    let marked = |name: &str, path, more| {
        route(
            name,
            path,
            &format!("request_headers.set.x-route = '{name}'\n{more}"),
        )
    };
    let routes = [
        marked("admin", "/v1/admin", ""),
        marked("export", "/v1/orders/export", ""),
        marked("chat", "/v1/chat", "strip_prefix = '/v1/chat'"),
    ];
    let (_backend, gate) = echo_gate_of_format_1(&routes.concat()).await;
    for (target, expected) in [
        ("/v1/orders/../admin?a=../%2f", "admin /v1/admin?a=../%2f"),
        ("/v1/orders/%2e%2e/admin", "admin /v1/admin"),
        ("//v1//admin", "admin /v1/admin"),
        ("/v1/orders/%65xport", "export /v1/orders/export"),
        ("/v1/orders/export;a=1", "export /v1/orders/export;a=1"),
        ("/v1/chat?a", "chat /?a"),
        ("/v1/chat//b/", "chat /b/"),
        ("/v1/a%2Fb", "400"),
        ("/v1/a%5Cb", "400"),
        ("/v1/a%00", "400"),
        ("/v1/a\\b", "400"),
        ("/v1/%zz", "400"),
        ("/v1/../..", "400"),
        ("/v1/orders/..;/admin", "400"),
    ] {
        let reply = Raw::send(gate.http, NEXT.replace("/next", target))
            .await
            .reply()
            .await
            .unwrap();
        let found = if reply.status == 200 {
            let echo = reply.json();
            format!("{} {}", echo["headers"]["x-route"], echo["target"]).replace('"', "")
        } else {
            reply.status.to_string()
        };
        assert_eq!(found, expected, "{target}");
    }
}
