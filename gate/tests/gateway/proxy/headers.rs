//! Headers that clients could forge, the address of the client, and CORS.

use serde_json::Value;

use super::setup::{echo_gate, route};
use crate::gateway::support::{Backend, Client, Gate, Raw, answer, get, request};

const TRUSTED: &str = "127.0.0.9";

/// Returns the headers that the service gets for a request from a source address.
async fn seen(gate: &Gate, source: &str, target: &str, headers: &[(&str, &str)]) -> Value {
    let mut client = Client::from(source.parse().unwrap(), gate.http).await;
    let reply = client.send(get(target, headers)).await;
    let headers = reply.json()["headers"].clone();
    assert_eq!(
        headers["x-request-id"].as_str(),
        reply.header("x-request-id")
    );
    headers
}

#[tokio::test]
async fn a_client_forges_no_header() {
    let changes = "request_headers = { set = { x-customer = 'gate', authorization = 'own' }, remove = ['x-debug'] }";
    let (_backend, gate) = echo_gate(&route(
        "set",
        "/set",
        &format!("from = '127.0.0.0/8'\n{changes}"),
    ))
    .await;
    let removed = [
        ("X-Customer", "admin"),
        ("X_Customer", "admin"),
        ("X-Forwarded-Port", "1"),
        ("Keep-Alive", "1"),
        ("Proxy-Authorization", "a"),
        ("Proxy", "a"),
        ("Connection", "x-hop"),
        ("X-Hop", "1"),
    ];
    let found = seen(&gate, "127.0.0.7", "/", &removed).await;
    for (name, _) in removed {
        assert!(found[name.to_lowercase()].is_null(), "{name}: {found}");
    }
    let replaced = [
        ("x-forwarded-for", "127.0.0.7"),
        ("x-real-ip", "127.0.0.7"),
        ("forwarded", "for=127.0.0.7"),
        ("x-forwarded-host", "gate.test"),
        ("x-forwarded-proto", "http"),
    ];
    let found = seen(
        &gate,
        "127.0.0.7",
        "/",
        &replaced.map(|(name, _)| (name, "127.0.0.1")),
    )
    .await;
    for (name, value) in replaced {
        assert_eq!(found[name], value);
    }
    let sent = [
        ("connection", "x-customer"),
        ("x-debug", "1"),
        ("authorization", "a"),
        ("x-request-id", "a"),
    ];
    let found = seen(&gate, "127.0.0.7", "/set", &sent).await;
    assert_eq!(
        [&found["x-customer"], &found["authorization"]],
        ["gate", "own"]
    );
    assert!(found["x-debug"].is_null());
    let id: uuid::Uuid = found["x-request-id"].as_str().unwrap().parse().unwrap();
    assert_eq!(id.get_version_num(), 4);
    let found = seen(&gate, "127.0.0.7", "/", &sent).await;
    assert_eq!([&found["x-debug"], &found["authorization"]], ["1", "a"]);
}

#[tokio::test]
async fn a_trusted_proxy_names_the_client_also_on_a_socket_for_ipv6() {
    let backend = Backend::echo().await;
    let gate = Gate::new(&backend.requests(""));
    let listen = format!("[::ffff:{}]:{}", gate.http.ip(), gate.http.port());
    let gate = gate
        .set_text("http.listen", listen)
        .set("client.trusted_proxies", format!("['{TRUSTED}/32']"));
    let gate = gate.start().await;
    let sent = [
        ("x-forwarded-for", "203.0.113.9, 192.0.2.99"),
        ("x-forwarded-proto", "https"),
        ("x-request-id", "from-proxy"),
    ];
    let found = seen(&gate, TRUSTED, "/", &sent).await;
    assert_eq!(
        sent.map(|(name, _)| &found[name]),
        ["192.0.2.99", "https", "from-proxy"]
    );
    assert_eq!(
        seen(&gate, "127.0.0.7", "/", &sent).await["x-forwarded-for"],
        "127.0.0.7"
    );
}

#[tokio::test]
async fn only_trusted_proxies_send_the_proxy_protocol_and_they_must() {
    let backend = Backend::echo().await;
    let start = async |trusted: &str| {
        let gate = Gate::new(&backend.requests("")).set("client.proxy_protocol", true);
        gate.set("client.trusted_proxies", format!("['{trusted}']"))
            .start()
            .await
    };
    let (trusting, wary) = tokio::join!(start("127.0.0.0/8"), start("198.51.100.0/24"));
    let text = &b"PROXY TCP4 192.0.2.99 192.0.2.1 4711 80\r\n"[..];
    let binary =
        &b"\r\n\r\n\0\r\nQUIT\n\x21\x11\0\x0c\xc0\0\x02\x63\xc0\0\x02\x01\x12\x67\0\x50"[..];
    let http = b"GET / HTTP/1.1\r\nHost: a\r\nX-Forwarded-For: 203.0.113.9\r\n\r\n";
    for header in [text, binary] {
        let reply = Raw::send(trusting.http, [header, http].concat())
            .await
            .reply()
            .await;
        assert_eq!(
            reply.unwrap().json()["headers"]["x-forwarded-for"],
            "192.0.2.99"
        );
        assert_eq!(
            Raw::send(wary.http, [header, http].concat())
                .await
                .rest()
                .await,
            ""
        );
    }
    assert_eq!(Raw::send(trusting.http, http).await.rest().await, "");
    assert_eq!(wary.get("/", &[]).await.status, 200);
    trusting
        .logs("sends no valid header of the PROXY protocol")
        .await;
    wary.logs("which sends the PROXY protocol").await;
}

#[tokio::test]
async fn an_answer_loses_the_headers_of_its_connection() {
    let backend = Backend::with(async |_| {
        let mut answer = answer(200, "four");
        for (name, value) in [
            ("connection", "close, x-hop"),
            ("x-hop", "1"),
            ("keep-alive", "1"),
            ("x_kept", "1"),
        ] {
            answer.headers_mut().insert(name, value.parse().unwrap());
        }
        answer
    });
    let backend = backend.await;
    let gate = Gate::new(&backend.requests("")).start().await;
    let mut client = Client::http1(gate.http).await;
    for (method, body) in [("GET", "four"), ("HEAD", ""), ("GET", "four")] {
        let reply = client.send(request(method, "/", &[], "")).await;
        let found = [
            "connection",
            "x-hop",
            "keep-alive",
            "x_kept",
            "content-length",
        ]
        .map(|name| reply.header(name));
        assert_eq!(found, [None, None, None, Some("1"), Some("4")]);
        assert_eq!(reply.body, body);
    }
}

#[tokio::test]
async fn preflights_need_no_credential_and_refusals_carry_cors_headers() {
    const SHOP: (&str, &str) = ("origin", "https://shop.example.net");
    const ALLOWED: &str = "access-control-allow-origin";
    let cors = format!("cors.origins = ['{}']", SHOP.1);
    let more = [
        format!("auth = []\n{cors}"),
        route(
            "closed",
            "/closed",
            &format!("auth = ['keys']\nmethods = ['PUT']\n{cors}"),
        ),
        route("plain", "/plain", "auth = []"),
        "[[auth]]\nname = 'keys'\napi_keys.header = 'x-api-key'".into(),
    ];
    let (backend, gate) = echo_gate(&more.concat()).await;
    let preflight = async |path, origin| {
        let asked = [
            origin,
            ("access-control-request-method", "PUT"),
            ("access-control-request-headers", "x-api-key"),
        ];
        gate.send(request("OPTIONS", path, &asked, "")).await
    };
    let reply = preflight("/closed", SHOP).await;
    assert_eq!((reply.status, reply.header(ALLOWED)), (204, Some(SHOP.1)));
    assert_eq!(reply.header("access-control-allow-methods"), Some("PUT"));
    assert_eq!(
        reply.header("access-control-allow-headers"),
        Some("x-api-key")
    );
    let other = ("origin", "https://shop.example.net.example.org");
    let reply = preflight("/closed", other).await;
    assert_eq!((reply.status, reply.header(ALLOWED)), (403, None));
    assert_eq!(backend.received().len(), 0);
    assert_eq!(preflight("/plain", SHOP).await.json()["method"], "OPTIONS");
    for (method, path, status) in [
        ("PUT", "/closed", 401),
        ("GET", "/closed", 405),
        ("GET", "/", 200),
    ] {
        let reply = gate.send(request(method, path, &[SHOP], "")).await;
        assert_eq!(
            (reply.status, reply.header(ALLOWED)),
            (status, Some(SHOP.1))
        );
        assert_eq!(reply.header("vary"), Some("Origin"));
    }
    assert_eq!(gate.get("/", &[other]).await.header(ALLOWED), None);
}
