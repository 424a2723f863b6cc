//! The bounds of gRPC calls, and the statuses with which they end.

use std::future::pending;

use http::{HeaderMap, Request, Response};
use http_body::Frame;
use http_body_util::BodyExt as _;
use tokio::join;

use super::{
    frames::{DATA, RESET, frame},
    scripted::{Scripted, ok},
    setup::{GRPC, channel, logged, logging_gate},
};
use crate::gateway::support::{Backend, Body, Client, Gate, Reply, free_address, request};

/// Starts a service that sends its head at once, reads the call, and ends it with the status that the
/// header `status` names. It never responds to `/watch`.
async fn service() -> Backend {
    let backend = Backend::streaming(free_address(), async |request| {
        if request.uri().path() == "/watch" {
            pending::<()>().await;
        }
        let status = request.headers().get("status").cloned().unwrap_or(0.into());
        let (sender, body) = channel();
        tokio::spawn(async move {
            let _ = request.into_body().collect().await;
            let trailers = HeaderMap::from_iter([("grpc-status".parse().unwrap(), status)]);
            let _ = sender.send(Frame::trailers(trailers)).await;
        });
        Ok(Response::builder()
            .header(GRPC.0, GRPC.1)
            .body(body)
            .unwrap())
    });
    backend.await
}

fn h2c(backend: &Backend) -> String {
    format!("h2c://{}", backend.address)
}

fn call(path: &str, more: &[(&str, &str)]) -> Request<Body> {
    request("POST", path, &[&[GRPC], more].concat(), "")
}

async fn send(gate: &Gate, call: Request<Body>) -> Reply {
    Client::http2(gate.http).await.send(call).await
}

#[tokio::test]
async fn only_a_real_stream_in_version_2_has_no_total_size() {
    let (backend, ordinary) = (service().await, Backend::echo().await);
    for (version, endpoint, more, status) in [
        (2, h2c(&backend), "", "0"),
        (1, h2c(&backend), "", "8"),
        (2, h2c(&backend), "max_body = '2 MB'", "8"),
        (2, ordinary.url(), "", "8"),
    ] {
        let gate = logging_gate(version, &[endpoint], more).start().await;
        let (sender, body) = channel();
        sender
            .send(Frame::data(vec![0; 3 << 20].into()))
            .await
            .unwrap();
        drop(sender);
        let reply = send(&gate, call("/", &[]).map(|_| body)).await;
        assert_eq!(
            reply.header("grpc-status"),
            Some(status),
            "{version} {more}"
        );
        let reason = (status != "0").then_some("body_too_large");
        assert_eq!(logged(&gate, "/").await["reason"].as_str(), reason);
    }
}

#[tokio::test]
async fn a_quiet_call_ends_with_a_status_before_and_after_the_head() {
    let backend = service().await;
    let run = async |version, path, reason| {
        let gate = logging_gate(version, &[h2c(&backend)], "timeout = '1s'");
        let gate = gate
            .set_text("timeouts.stall", "2s")
            .set_text("timeouts.tunnel_idle", "2500ms");
        let gate = gate.start().await;
        let (_sender, body) = channel();
        let reply = send(&gate, call(path, &[]).map(|_| body)).await;
        assert_eq!(reply.header("grpc-status"), Some("4"));
        assert!(
            reply.header("grpc-message").unwrap().ends_with(reason),
            "{reply:?}"
        );
        assert_eq!(logged(&gate, path).await["reason"], reason);
    };
    join!(
        run(1, "/", "service_stalled"),
        run(1, "/watch", "client_stalled"),
        run(2, "/", "idle"),
        run(2, "/watch", "idle")
    );
}

#[tokio::test]
async fn a_longer_deadline_counts_up_to_a_bound_and_only_for_grpc() {
    let backend = service().await;
    let long = [("grpc-timeout", "9H")];
    for (version, call, is_extended) in [
        (2, call("/watch", &long), true),
        (2, call("/watch", &[]), false),
        (2, request("POST", "/watch", &long, ""), false),
        (1, call("/watch", &long), false),
    ] {
        let gate = logging_gate(version, &[h2c(&backend)], "timeout = '100ms'");
        let bound = if is_extended { "500ms" } else { "1h" };
        let gate = gate.set_text("timeouts.tunnel_idle", bound).start().await;
        send(&gate, call).await;
        let line = logged(&gate, "/watch").await;
        assert_eq!(line["reason"], "timeout");
        assert!(
            !is_extended || line["duration_ms"].as_f64() >= Some(500.0),
            "{line}"
        );
        let blamed = gate
            .metric(r#"weir_upstream_requests_total{outcome="timeout"}"#)
            .await;
        assert_eq!(blamed == 0.0, is_extended);
    }
}

#[tokio::test]
async fn the_reset_of_a_service_becomes_a_status_after_its_messages() {
    for (code, status) in [(0, "14"), (8, "1"), (2, "13")] {
        let service = Scripted::new().await;
        let gate = logging_gate(1, &service.endpoints("h2c"), "").start().await;
        let (reply, ()) = join!(send(&gate, call("/", &[])), async {
            let mut link = service.http2(&[]).await;
            link.message().await;
            link.deliver(&[
                ok(0, 1, &[GRPC]),
                frame(DATA, 0, 1, &[0; 5]),
                frame(RESET, 0, 1, &[0, 0, 0, code]),
            ])
            .await;
        });
        assert_eq!(
            (reply.body.len(), reply.header("grpc-status")),
            (5, Some(status))
        );
        assert!(reply.header("date").unwrap().ends_with("GMT"));
    }
}

#[tokio::test]
async fn unavailable_ejects_an_endpoint_but_the_errors_of_a_client_do_not() {
    let backends = [service().await, service().await];
    let gate = logging_gate(1, &backends.each_ref().map(h2c), "")
        .start()
        .await;
    let mut client = Client::http2(gate.http).await;
    for (status, healthy) in [
        ("2", 2.0),
        ("4", 2.0),
        ("12", 2.0),
        ("13", 2.0),
        ("14", 1.0),
    ] {
        for _ in 0..9 {
            client.send(call("/", &[("status", status)])).await;
        }
        assert_eq!(
            gate.metric("weir_upstream_healthy").await,
            healthy,
            "{status}"
        );
    }
    assert_eq!(gate.metric("weir_upstream_requests_total").await, 45.0);
}

#[tokio::test]
async fn the_console_counts_a_server_error_in_trailers_as_5xx() {
    let backend = service().await;
    let gate = logging_gate(2, &[h2c(&backend)], "").start().await;
    for status in ["0", "0", "5", "13"] {
        send(&gate, call("/", &[("status", status)])).await;
    }
    let page = weir_testkit::http::get(gate.admin, "/requests?show=totals", "host: localhost\r\n")
        .unwrap();
    assert!(
        page.body.contains("has failed 25 % of its requests"),
        "{page}"
    );
}
