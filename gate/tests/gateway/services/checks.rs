//! The gate's health checks of endpoints, and those of load balancers at the gate.

use std::sync::{
    Arc,
    atomic::{AtomicU16, Ordering::Relaxed},
};

use bytes::Bytes;
use http::{HeaderMap, Response};
use http_body::Frame;
use http_body_util::StreamBody;

use super::{file, has_healthy, responders};
use crate::gateway::support::{Backend, Body, Gate, Raw, Received, answer, until};

async fn start(requests: &str) -> Gate {
    let gate = Gate::new(requests).set_text("timeouts.check_interval", "30ms");
    gate.start().await
}

#[tokio::test]
async fn a_check_has_the_host_that_the_service_expects() {
    let backend = Backend::echo().await;
    let address = backend.address.to_string();
    let gate = start(&backend.requests("")).await;
    let renamed = "host = 'a.test'\nrequest_headers.set.host = 'inner.test'";
    let two_routes =
        "host = 'a.test'\n[[route]]\nname = 'b'\nhost = 'b.test'\npath = '/'\nservice = 'app'";
    let cases = [
        (2, "", "host = 'a.test'", "a.test"),
        (2, "", renamed, "inner.test"),
        (2, "", two_routes, &address),
        (2, "", "", &address),
        (2, "health.host = 'own.test:81'", renamed, "own.test:81"),
        (2, "", "host = '*.a.test'", &address),
        (2, "", "host = ['a.test', '*.a.test']", "a.test"),
        (1, "", "host = 'a.test'", &address),
    ];
    for (number, (version, host, route, expected)) in cases.into_iter().enumerate() {
        let path = format!("/{number}");
        let service = format!(
            "endpoints = '{}'\nhealth.path = '{path}'\n{host}",
            backend.url()
        );
        gate.apply(&file(&service, route).replace("version = 2", &format!("version = {version}")))
            .await;
        let check = || {
            backend
                .received()
                .into_iter()
                .find(|one| one.target == path)
        };
        until("a check arrives", async || check().is_some()).await;
        assert_eq!(check().unwrap().header("host"), Some(expected), "{number}");
    }
}

#[tokio::test]
async fn all_endpoints_get_requests_while_all_checks_fail() {
    let backend = |name: &'static str, health: Arc<AtomicU16>| {
        Backend::with(move |request| {
            let status = if request.target == "/" {
                200
            } else {
                health.load(Relaxed)
            };
            async move { answer(status, name) }
        })
    };
    let health = Arc::new(AtomicU16::new(500));
    let all = [
        backend("a", health.clone()).await,
        backend("b", Arc::new(404.into())).await,
    ];
    let urls = all.each_ref().map(Backend::url);
    let gate = start(&file(&format!("endpoints = {urls:?}\nhealth = '/up'"), "")).await;
    gate.logs("all of them still get requests").await;
    assert_eq!(responders(&gate).await.len(), 2);
    health.store(200, Relaxed);
    has_healthy(&gate, 1.0).await;
    assert!(responders(&gate).await.iter().eq(["a"]));
}

/// Responds to a health call as the name of its service says.
async fn grpc_health(request: Received) -> Response<Body> {
    let (message, status): (&[u8], _) = match &*request.body {
        "\0\0\0\0\0" => (b"\0\0\0\0\x02\x08\x01", 0),
        "\0\0\0\0\x06\n\x04sick" => (b"\0\0\0\0\x02\x08\x02", 0),
        "\0\0\0\0\x06\n\x04long" => (&[0; 2_000], 0),
        "\0\0\0\0\x06\n\x04late" => (b"\0\0\0\0\x02\x08\x01", 13),
        "\0\0\0\0\x06\n\x04mute" => (b"\0", 0),
        _ => (b"", 5),
    };
    let trailers = HeaderMap::from_iter([("grpc-status".parse().unwrap(), status.into())]);
    let frames = [Frame::data(Bytes::from(message)), Frame::trailers(trailers)];
    Response::new(Body::new(StreamBody::new(futures::stream::iter(
        frames.map(Ok),
    ))))
}

#[tokio::test]
async fn only_a_serving_grpc_service_passes_its_check() {
    let backend = Backend::with(grpc_health).await;
    let service = |name| {
        format!(
            "endpoints = 'h2c://{}'\nhealth.grpc = '{name}'\n",
            backend.address
        )
    };
    let others = ["long", "late", "mute"]
        .map(|name| format!("[[service]]\nname = '{name}'\n{}", service(name)));
    let gate = start(&file(&service("sick"), &others.concat())).await;
    has_healthy(&gate, 0.0).await;
    for reason in [
        "NOT_SERVING",
        "length limit",
        "Internal",
        "no readable response",
    ] {
        gate.logs(reason).await;
    }
    gate.apply(&file(&service(""), "")).await;
    has_healthy(&gate, 1.0).await;
    gate.apply(&file(&service("shop.Other"), "")).await;
    gate.logs("does not know the service").await;
    let call = &backend.received()[0];
    assert_eq!(
        [&call.method, &call.target],
        ["POST", "/grpc.health.v1.Health/Check"]
    );
}

#[tokio::test]
async fn the_admin_port_takes_an_optional_proxy_header() {
    const CHECK: &str = "OPTIONS /readyz HTTP/1.0\r\n\r\n";
    let gate = start("version = 2").await;
    for header in [
        "",
        "PROXY TCP4 192.0.2.9 192.0.2.1 5 80\r\n",
        "\r\n\r\n\0\r\nQUIT\n\x20\0\0\x04\x04\0\x01\0",
    ] {
        let whole = [header, CHECK].concat();
        for first in [3, header.len(), whole.len()] {
            let mut raw = Raw::send(gate.admin, &whole[..first]).await;
            raw.write(&whole[first..]).await;
            assert_eq!(raw.reply().await.unwrap().status, 200, "{header:?}");
        }
    }
    let malformed = Raw::send(gate.admin, ["PROXY TCP4\r\n", CHECK].concat()).await;
    assert_eq!(malformed.rest().await, "");
}
