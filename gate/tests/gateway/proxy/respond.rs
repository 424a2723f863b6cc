//! Routes with `respond`, in a file without any service.

use super::setup::{GRPC, authorize, explain, inspected_gate, logged};
use crate::gateway::support::{Client, Raw, get, request};

const FILE: &str = r#"version = 2
defaults.auth = []
auth = [{ name = "keys", api_keys.query = "key" }]
limit = [{ name = "once", routes = "once", rate = "1 requests/day" }]
route = [
  { name = "page", path = "/page", respond = { status = 200, body = "Grüße\n" } },
  { name = "empty", path = "/empty", respond.status = 204 },
  { name = "down", path = "/down", respond = { status = 503, body = "{}", content_type = "application/json" } },
  { name = "old", path = "/old", strip_prefix = "/old", respond = { status = 308, location = "https://new.test{uri}" } },
  { name = "once", path = "/once", respond.status = 200 },
  { name = "staff", path = "/staff", auth = "keys", respond.status = 200 },
]"#;

#[tokio::test]
async fn every_client_gets_the_response_after_guards_and_limits() {
    let gate = inspected_gate(FILE).start().await;
    for mut client in [
        Client::http1(gate.http).await,
        Client::http2(gate.http).await,
    ] {
        for (method, expected) in [("HEAD", ""), ("GET", "Grüße\n")] {
            let page = client.send(request(method, "/page", &[], "")).await;
            assert_eq!((page.status, &*page.body), (200, expected));
            assert_eq!(page.header("content-length"), Some("8"));
            assert_eq!(
                page.header("content-type"),
                Some("text/plain; charset=utf-8")
            );
            let empty = client.send(request(method, "/empty", &[], "")).await;
            assert_eq!((empty.status, empty.header("content-length")), (204, None));
        }
        let down = client
            .send(request("POST", "/down", &[], &"a".repeat(50_000)))
            .await;
        assert_eq!(
            (down.status, down.header("content-type")),
            (503, Some("application/json"))
        );
        assert_eq!(client.send(get("/staff", &[])).await.status, 401);
    }
    for status in [200, 429] {
        assert_eq!(gate.get("/once", &[]).await.status, status);
    }
    for (path, code) in [("/down/Call", "14"), ("/page/Call", "2")] {
        let reply = Client::http2(gate.http)
            .await
            .send(request("POST", path, &[GRPC], "\0\0\0\0\0"))
            .await;
        assert_eq!(
            (reply.status, reply.header("grpc-status"), &*reply.body),
            (200, Some(code), "")
        );
    }
    assert_eq!(logged(&gate, "/down/Call").await["status"], 503);
}

#[tokio::test]
async fn an_unread_body_is_never_taken_for_a_request() {
    let gate = inspected_gate(FILE).start().await;
    let inner = "GET /down HTTP/1.1\r\nHost: a\r\n\r\n";
    let post = "POST /page HTTP/1.1\r\nHost: a\r\nContent-Length:";
    let both = format!(
        "{post} {}\r\n\r\n{inner}GET /empty HTTP/1.1\r\nHost: a\r\n\r\n",
        inner.len()
    );
    let mut raw = Raw::send(gate.http, both).await;
    for status in [200, 204] {
        assert_eq!(raw.reply().await.unwrap().status, status);
    }
    for rest in ["900000", "5\r\nExpect: 100-continue"] {
        let reply = Raw::send(gate.http, format!("{post} {rest}\r\n\r\n"))
            .await
            .reply()
            .await
            .unwrap();
        assert_eq!(
            (reply.status, reply.header("connection")),
            (200, Some("close"))
        );
    }
}

#[tokio::test]
async fn a_redirect_keeps_the_target_below_its_own_host() {
    let gate = inspected_gate(FILE).start().await;
    for (target, expected) in [
        ("/old", "/"),
        ("/old?a=1", "/?a=1"),
        ("/old/@b.test?a=%0D%0A\\", "/@b.test?a=%0D%0A%5C"),
    ] {
        let expected = format!("https://new.test{expected}");
        for reply in [
            gate.get(target, &[]).await,
            authorize(&gate, "GET", target).await,
        ] {
            assert_eq!(
                (reply.status, reply.header("location")),
                (308, Some(&*expected))
            );
        }
    }
    let (json, text) = explain(&gate, "/old/a").await;
    assert!(
        json["service"].is_null() && json["respond"]["status"] == 308,
        "{json}"
    );
    assert!(text.contains("308, to https://new.test/a"), "{text}");
}

#[tokio::test]
async fn a_fixed_response_is_no_permission_for_another_proxy() {
    let gate = inspected_gate(FILE).start().await;
    for path in ["/page", "/empty"] {
        assert_eq!(authorize(&gate, "GET", path).await.status, 403);
    }
    let down = authorize(&gate, "HEAD", "/down").await;
    assert_eq!((down.status, &*down.body), (503, "{}"));
}
