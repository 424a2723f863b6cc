//! Bodies that flow: gRPC, WebSocket, large and broken answers.

use std::convert::Infallible;

use http::{HeaderMap, Response, Version};
use http_body::Frame;
use http_body_util::BodyExt as _;
use hyper::body::Incoming;
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use super::setup::{GRPC, channel, data, echo_gate, service};
use crate::gateway::support::{
    Backend, Client, Gate, Raw, answer, free_address, get, request, until,
};

async fn next(body: &mut Incoming) -> Frame<bytes::Bytes> {
    body.frame().await.unwrap().unwrap()
}

#[tokio::test]
async fn grpc_streams_both_ways_and_keeps_its_trailers() {
    let backend = Backend::streaming(free_address(), async |request| {
        assert_eq!(
            (request.version(), request.uri().host()),
            (Version::HTTP_2, Some("gate.test"))
        );
        assert_eq!(request.headers()["te"], "trailers");
        let status = HeaderMap::from_iter([("grpc-status".parse().unwrap(), 5.into())]);
        let echo = request
            .into_body()
            .map_err(|error| -> Infallible { panic!("{error}") });
        Ok(Response::new(
            echo.with_trailers(async { Some(Ok(status)) }).boxed(),
        ))
    });
    let backend = backend.await;
    let gate = Gate::new(&service(&[format!("h2c://{}", backend.address)], ""))
        .start()
        .await;
    let mut client = Client::http2(gate.http).await;
    // More calls than one connection to the service takes.
    let mut other = Client::http2(gate.http).await;
    let mut calls = Vec::new();
    for number in 0..120 {
        let (sender, body) = channel();
        let call =
            request("POST", "/a.Service/Method", &[GRPC, ("te", "trailers")], "").map(|_| body);
        let client = if number % 2 == 0 {
            &mut client
        } else {
            &mut other
        };
        calls.push((sender, client.open(call).await.unwrap().into_body()));
    }
    for (sender, mut answer) in calls {
        for message in ["one", "two"] {
            sender.send(data(message)).await.unwrap();
            assert_eq!(next(&mut answer).await.into_data().unwrap(), message);
        }
        drop(sender);
        assert_eq!(
            answer.collect().await.unwrap().trailers().unwrap()["grpc-status"],
            "5"
        );
    }
}

#[tokio::test]
async fn a_websocket_opens_after_101_and_gets_the_early_bytes() {
    let backend = Backend::streaming(free_address(), async |request| {
        tokio::spawn(async {
            let tunnel = TokioIo::new(hyper::upgrade::on(request).await.unwrap());
            let (mut reader, mut writer) = tokio::io::split(tunnel);
            let _ = tokio::io::copy(&mut reader, &mut writer).await;
        });
        let mut switch = answer(101, "");
        for (name, value) in [
            ("connection", "upgrade"),
            ("upgrade", "websocket"),
            ("sec-websocket-accept", "a"),
        ] {
            switch.headers_mut().insert(name, value.parse().unwrap());
        }
        Ok(switch)
    });
    let backend = backend.await;
    let gate = Gate::new(&backend.requests("")).start().await;
    let upgrade = "GET / HTTP/1.1\r\nHost: a\r\nConnection: keep-alive, Upgrade\r\nUpgrade: WebSocket\r\n\r\n";
    let mut raw = Raw::send(gate.http, [upgrade, "early"].concat()).await;
    let reply = raw.reply().await.unwrap();
    assert_eq!(
        (reply.status, reply.header("upgrade")),
        (101, Some("websocket"))
    );
    assert_eq!(reply.header("sec-websocket-accept"), Some("a"));
    let mut early = [0; 5];
    raw.0.read_exact(&mut early).await.unwrap();
    assert_eq!(&early, b"early");
    raw.write("late").await;
    raw.0.shutdown().await.unwrap();
    assert_eq!(raw.rest().await, "late");
    // The service switches although nobody has asked.
    assert_eq!(
        gate.get("/", &[("connection", "upgrade"), ("upgrade", "h2c")])
            .await
            .status,
        502
    );
}

#[tokio::test]
async fn large_bodies_pass_in_every_pair_of_versions() {
    let (backend, gate) = echo_gate("").await;
    let content = "0123456789".repeat(100_000);
    for scheme in ["h2c", "http"] {
        gate.apply(&service(&[format!("{scheme}://{}", backend.address)], ""))
            .await;
        for mut client in [
            Client::http1(gate.http).await,
            Client::http2(gate.http).await,
        ] {
            let echo = client
                .send(request("POST", "/", &[], &content))
                .await
                .json();
            assert!(echo["body"] == *content, "{scheme}");
        }
    }
    let versions = Vec::from_iter(backend.received().iter().map(|request| request.version));
    assert_eq!(
        versions,
        [[Version::HTTP_2; 2], [Version::HTTP_11; 2]].concat()
    );
}

#[tokio::test]
async fn an_answer_that_breaks_off_does_not_look_complete() {
    let address = free_address();
    let gate = Gate::new(&service(&[format!("http://{address}")], ""))
        .start()
        .await;
    for mut client in [
        Client::http1(gate.http).await,
        Client::http2(gate.http).await,
    ] {
        let (sender, body) = channel();
        let body = std::sync::Arc::new(std::sync::Mutex::new(Some(body)));
        let backend = Backend::streaming(address, move |_| {
            std::future::ready(Ok(Response::new(body.lock().unwrap().take().unwrap())))
        });
        let backend = backend.await;
        let mut answer = client.open(get("/", &[])).await.unwrap().into_body();
        sender.send(data("event")).await.unwrap();
        assert_eq!(next(&mut answer).await.into_data().unwrap(), "event");
        drop(backend);
        assert!(answer.collect().await.is_err());
        until("the backend has ended", async || sender.is_closed()).await;
    }
}
