//! `{address}`, `{user}`, `{path:NAME}` and `{claim:NAME}`, for services and in forward authentication.

use http::HeaderMap;
use serde_json::json;

use super::{
    issuer::Issuer,
    site::{CLIENT, Site, route},
};

/// Sends a request, and describes it in a subrequest. Returns the values of some headers, which must be the same at
/// the service and in the permission.
async fn values<const N: usize>(
    site: &Site,
    client: &str,
    target: &str,
    headers: &[(&str, &str)],
    names: [&str; N],
) -> [Option<String>; N] {
    let line = format!("GET {target}");
    let read = |headers: &HeaderMap| {
        names.map(|name| Some(String::from_utf8(headers.get(name)?.as_bytes().to_vec()).unwrap()))
    };
    assert_eq!(
        site.send(client, &line, headers).await.status,
        200,
        "{target}"
    );
    let received = read(&site.backend.received().pop().unwrap().headers);
    let permission = site.ask(client, &line, headers).await;
    assert_eq!(permission.status, 200, "{target}");
    assert_eq!(read(&permission.headers), received, "{target}");
    received
}

#[tokio::test]
async fn the_address_is_that_of_the_client_behind_trusted_proxies() {
    let site =
        Site::start("request_headers.set = { x-real-ip = '{address}', x-peer = 'ip={address}' }")
            .await;
    for (client, expected) in [
        ("192.0.2.9:4711", "192.0.2.9"),
        ("[2001:db8::1]:47", "2001:db8::1"),
    ] {
        let forged = [("x-real-ip", "203.0.113.1"), ("x-peer", "forged")];
        for headers in [&forged[..], &[]] {
            let found = values(&site, client, "/", headers, ["x-real-ip", "x-peer"]).await;
            assert_eq!(
                found,
                [Some(expected.into()), Some(format!("ip={expected}"))]
            );
        }
    }
}

#[tokio::test]
async fn a_segment_comes_from_the_path_that_the_client_sent() {
    let set = "request_headers.set = { x-order = '{path:id}', x-both = '{path:shop}/{path:id}', x-none = 'a{path:other}' }";
    let rewritten = format!("{set}\nstrip_prefix = '/moved/{{shop}}'\nadd_prefix = '/a/b/c'");
    let routes =
        route("kept", "/kept/{shop}/{id}", set) + &route("moved", "/moved/{shop}/{id}", &rewritten);
    let site = Site::start(&routes).await;
    for (segment, alone, beside) in [
        ("Ab-7", Some("Ab-7"), Some("Ab-7")),
        ("%41b;v=1", Some("Ab"), Some("Ab")),
        ("a%20b,c=d&e", Some("a b,c=d&e"), Some("a%20b%2Cc%3Dd%26e")),
        ("a%2Fb", Some("a/b"), Some("a%2Fb")),
        ("Zo%C3%AB%25", Some("Zoë%"), Some("Zo%C3%AB%25")),
        ("a%0D%0Ax-admin:%201", None, None),
        ("a%09b", None, None),
        ("a%C2%85b", None, None),
        ("%20admin", None, None),
        ("admin%20", None, None),
        ("%FF", None, None),
    ] {
        for first in ["kept", "moved"] {
            let target = format!("/{first}/Shop/{segment}/items?id=1");
            let names = ["x-order", "x-both", "x-none"];
            let found = values(
                &site,
                CLIENT,
                &target,
                &names.map(|name| (name, "forged")),
                names,
            )
            .await;
            let both = beside.map(|value| format!("Shop/{value}"));
            assert_eq!(found, [alone.map(String::from), both, None], "{target}");
        }
    }
}

#[tokio::test]
async fn users_and_claims_stay_text_or_are_left_out() {
    let issuer = Issuer::start().await;
    let keys = "auth = ['staff', 'anonymous']\n\
                request_headers.set = { x-user = '{user}', x-value = '{claim:value}', x-pair = 'v={claim:value};u={user}' }\n";
    let site = Site::start(&[keys, &issuer.auth("staff")].concat()).await;
    let names = ["x-user", "x-value", "x-pair"];
    let forged = names.map(|name| (name, "forged"));
    for (claim, alone, beside) in [
        (
            json!("ada@example.net"),
            Some("ada@example.net"),
            Some("ada@example.net"),
        ),
        (
            json!("a;u=root, \"b\""),
            Some("a;u=root, \"b\""),
            Some("a%3Bu%3Droot%2C%20%22b%22"),
        ),
        (json!("{user}"), Some("{user}"), Some("%7Buser%7D")),
        (json!(42), Some("42"), Some("42")),
        (json!(true), Some("true"), Some("true")),
        (json!("a\r\nx-admin: 1"), None, None),
        (json!("admin "), None, None),
        (json!(""), None, None),
        (json!(["a"]), None, None),
        (json!({ "a": 1 }), None, None),
        (json!(null), None, None),
    ] {
        let bearer = issuer.bearer(json!({ "sub": "auth0|ada", "value": claim }));
        let headers = [&forged[..], &[("authorization", &bearer)]].concat();
        let pair = beside.map(|value| format!("v={value};u=auth0%7Cada"));
        assert_eq!(
            values(&site, CLIENT, "/", &headers, names).await,
            [Some("auth0|ada".into()), alone.map(String::from), pair],
            "{claim}"
        );
    }
    assert_eq!(
        values(&site, CLIENT, "/", &forged, names).await,
        [None, None, None]
    );
}

#[tokio::test]
async fn a_host_without_its_value_is_not_that_of_the_client() {
    let set = "request_headers.set.host = '{path:tenant}.internal'";
    let site = Site::start(&route("tenant", "/t/{tenant}", set)).await;
    for (line, expected) in [
        ("GET /t/acme", "acme.internal"),
        ("GET /t/%20x", "unknown.invalid"),
    ] {
        let forged = [("host", "other.internal")];
        assert_eq!(site.send(CLIENT, line, &forged).await.status, 200);
        let received = site.backend.received().pop().unwrap();
        assert_eq!(received.header("host"), Some(expected));
    }
}

#[tokio::test]
async fn an_encoded_slash_cannot_move_the_segment_of_a_header() {
    let set = "request_headers.set.x-order = '{path:id}'";
    let site = Site::start(&route("shop", "/shops/{shop}/{id}", set)).await;
    let reply = site.send(CLIENT, "GET /shops/a%2Fb/7", &[]).await;
    assert_eq!(reply.status, 400);
}
