//! Endpoints that fail, return and change.

use std::sync::{
    Arc,
    atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed},
};

use tokio::{
    io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader},
    net::TcpListener,
};

use super::setup::{GRPC, in_format_1, route, service};
use crate::gateway::support::{
    Backend, Client, Gate, Load, Raw, answer, free_address, get, request, until,
};

const HEALTHY: &str = "weir_upstream_healthy";
const RETRIES: &str = "weir_upstream_retries_total";

async fn has_healthy(gate: &Gate, count: f64) {
    until("the health changes", async || {
        gate.metric(HEALTHY).await == count
    })
    .await;
}

/// Starts a server that answers some GETs on each connection, and closes it at the next. Returns its
/// URL and its count of connections.
async fn closing_after(answers: usize) -> (String, Arc<AtomicUsize>) {
    let listener = TcpListener::bind(free_address()).await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let connections = Arc::<AtomicUsize>::default();
    let counted = connections.clone();
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            counted.fetch_add(1, Relaxed);
            let (mut lines, mut answered) = (BufReader::new(stream).lines(), 0);
            while let Ok(Some(line)) = lines.next_line().await {
                if line.is_empty() && answered == answers {
                    break;
                } else if line.is_empty() {
                    answered += 1;
                    let _ = lines
                        .get_mut()
                        .write_all(b"HTTP/1.1 204 No Content\r\n\r\n")
                        .await;
                }
            }
        }
    });
    (url, connections)
}

#[tokio::test]
async fn no_request_fails_while_an_endpoint_refuses_connections_and_returns() {
    let (steady, address) = (Backend::echo().await, free_address());
    let requests = service(
        &[steady.url(), format!("http://{address}")],
        "health = '/health'",
    );
    let gate = Gate::new(&requests)
        .set_text("timeouts.check_interval", "50ms")
        .start()
        .await;
    let mut load = Load::start(gate.http);
    for round in 0..3 {
        let is_out = async || gate.log().matches("took an endpoint out").count() > round;
        until("the checks fail", is_out).await;
        load.goes_on().await;
        let is_used = Arc::<AtomicBool>::default();
        let used = is_used.clone();
        let _returned = Backend::streaming(address, move |request| {
            used.fetch_or(request.uri() == "/", Relaxed);
            async { Ok(answer(200, "")) }
        })
        .await;
        until("it gets requests again", async || is_used.load(Relaxed)).await;
    }
    load.finish().await;
}

#[tokio::test]
async fn in_format_1_failed_checks_lead_to_503_until_the_policy_has_none() {
    let backend =
        Backend::with(async |request| answer(if request.target == "/" { 200 } else { 500 }, ""))
            .await;
    let requests = |more| in_format_1(&service(&[backend.url()], more));
    let gate =
        Gate::new(&requests("health = '/health'")).set_text("timeouts.check_interval", "50ms");
    let gate = gate.start().await;
    has_healthy(&gate, 0.0).await;
    let reply = gate.get("/", &[]).await;
    assert_eq!(
        (reply.status, reply.header("retry-after")),
        (503, Some("1"))
    );
    assert_eq!(
        gate.get("/", &[GRPC]).await.header("grpc-status"),
        Some("14")
    );
    gate.apply(&requests("")).await;
    has_healthy(&gate, 1.0).await;
}

#[tokio::test]
async fn five_errors_eject_an_endpoint_and_a_new_policy_keeps_that() {
    let (good, bad) = (
        Backend::echo().await,
        Backend::with(async |_| answer(500, "")).await,
    );
    let requests = service(&[good.url(), bad.url()], "");
    let gate = Gate::new(&requests).start().await;
    let mut client = Client::http1(gate.http).await;
    while bad.received().len() < 5 {
        client.send(get("/", &[])).await;
    }
    gate.apply(&(requests + &route("new", "/new", ""))).await;
    for _ in 0..30 {
        assert_eq!(client.send(get("/", &[])).await.status, 200);
    }
    assert_eq!(
        (gate.metric(HEALTHY).await, gate.metric(RETRIES).await),
        (1.0, 0.0)
    );
    let admitted = gate
        .metric(r#"weir_requests_total{route="all",verdict="admitted"}"#)
        .await;
    assert_eq!(admitted as usize, good.received().len() + 5);
}

#[tokio::test]
async fn retries_stay_within_their_budget_and_repeat_no_post() {
    let busy = async || Backend::with(async |_| answer(503, "")).await;
    let all = [busy().await, busy().await, busy().await, busy().await];
    let gate = Gate::new(&service(&all.each_ref().map(Backend::url), ""))
        .start()
        .await;
    let mut client = Client::http1(gate.http).await;
    let counts = || all.each_ref().map(|backend| backend.received().len());
    client.send(get("/", &[])).await;
    assert_eq!(counts().iter().filter(|&&count| count == 1).count(), 2);
    for (method, body) in [("POST", ""), ("PUT", "sent")] {
        assert_eq!(
            client.send(request(method, "/", &[], body)).await.status,
            503
        );
    }
    assert_eq!(counts().iter().sum::<usize>(), 4);
    for _ in 3..100 {
        assert_eq!(client.send(get("/", &[])).await.status, 503);
    }
    assert_eq!(
        (counts().iter().sum::<usize>(), gate.metric(RETRIES).await),
        (130, 30.0)
    );
}

#[tokio::test]
async fn a_post_that_was_never_sent_goes_to_another_endpoint() {
    let backend = Backend::echo().await;
    let endpoints = [backend.url(), format!("h2c://{}", free_address())];
    let gate = Gate::new(&service(&endpoints, "")).start().await;
    while gate.metric(HEALTHY).await > 1.0 {
        assert_eq!(
            gate.send(request("POST", "/", &[], "order")).await.json()["body"],
            "order"
        );
    }
    assert_eq!(gate.metric(RETRIES).await, 5.0);
    assert_eq!(
        gate.log().matches("cannot connect to an endpoint").count(),
        1
    );
}

#[tokio::test]
async fn a_connection_that_the_service_closes_is_replaced() {
    let ((stale, _), (broken, attempts)) = (closing_after(1).await, closing_after(0).await);
    let gate = Gate::new(&service(&[stale], "")).start().await;
    let mut client = Client::http1(gate.http).await;
    for _ in 0..5 {
        assert_eq!(client.send(get("/", &[])).await.status, 204);
    }
    gate.apply(&service(&[broken], "")).await;
    assert_eq!(client.send(get("/", &[])).await.status, 502);
    assert_eq!(attempts.load(Relaxed), 1);
}

#[tokio::test]
async fn an_endpoint_that_leaves_completes_its_requests() {
    let (old, new) = (Backend::echo().await, Backend::echo().await);
    let gate = Gate::new(&old.requests("")).start().await;
    let head = "PUT / HTTP/1.1\r\nHost: a\r\nContent-Length: 1\r\nExpect: 100-continue\r\n\r\n";
    let mut open = Raw::send(gate.http, head).await;
    assert_eq!(open.reply().await.unwrap().status, 100);
    gate.apply(&new.requests("")).await;
    assert_eq!(gate.get("/", &[]).await.status, 200);
    open.write("x").await;
    assert_eq!(open.reply().await.unwrap().json()["body"], "x");
    assert_eq!([old.received().len(), new.received().len()], [1, 1]);
}
