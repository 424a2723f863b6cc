//! Gates and bodies that several tests of the proxy use.

use std::process::Command;

use bytes::Bytes;
use futures::StreamExt as _;
use http_body::Frame;
use http_body_util::StreamBody;
use serde_json::Value;
use tokio::{net::UnixStream, sync::mpsc};
use tokio_stream::wrappers::ReceiverStream;

use crate::gateway::support::{Backend, Body, Gate, Reply, until};

pub(super) const GRPC: (&str, &str) = ("content-type", "application/grpc");

/// Starts a gate in front of an echo. `more` follows the last key of its one route.
pub(super) async fn echo_gate(more: &str) -> (Backend, Gate) {
    let backend = Backend::echo().await;
    let gate = Gate::new(&backend.requests(more)).start().await;
    (backend, gate)
}

/// Like [`echo_gate`], with a file of format 1.
pub(super) async fn echo_gate_of_format_1(more: &str) -> (Backend, Gate) {
    let backend = Backend::echo().await;
    let gate = Gate::new(&in_format_1(&backend.requests(more)));
    (backend, gate.start().await)
}

pub(super) fn in_format_1(requests: &str) -> String {
    requests.replace("version = 2", "version = 1")
}

/// Returns a requests file with one route for all paths. `more` follows the keys of its service.
pub(super) fn service(endpoints: &[String], more: &str) -> String {
    format!(
        "version = 2\n[[route]]\nname = 'all'\npath = '/'\nservice = 'backend'\n\
         [[service]]\nname = 'backend'\nendpoints = {endpoints:?}\n{more}\n"
    )
}

/// Returns a gate with one worker and an access log. `more` follows the keys of its one route.
pub(super) fn logging_gate(version: u8, endpoints: &[String], more: &str) -> Gate {
    let route = route("all", "/", more);
    let gate = Gate::new(&format!(
        "version = {version}\n[[service]]\nname = 'backend'\nendpoints = {endpoints:?}{route}"
    ));
    let path = gate.directory().join("access.log");
    gate.set("workers", 1)
        .set_text("log.access", path.display())
}

/// Waits for the line of the request for `path` in the log of a [`logging_gate`].
pub(super) async fn logged(gate: &Gate, path: &str) -> Value {
    let find = || {
        let text = std::fs::read_to_string(gate.directory().join("access.log")).ok()?;
        let mut lines = text.lines().filter_map(|line| line.parse::<Value>().ok());
        lines.find(|line| line["path"] == path)
    };
    until("the line is written", async || find().is_some()).await;
    find().unwrap()
}

/// Returns a further route to the service `backend`.
pub(super) fn route(name: &str, path: &str, more: &str) -> String {
    format!("\n[[route]]\nname = '{name}'\npath = '{path}'\nservice = 'backend'\n{more}\n")
}

/// Returns a gate with an access log that takes subrequests, and questions of `weir explain`.
pub(super) fn inspected_gate(requests: &str) -> Gate {
    let gate = Gate::new(requests);
    let directory = gate.directory().to_owned();
    gate.set_text("client.trusted_proxies", "127.0.0.0/8")
        .set_text("client.forward_auth", "127.0.0.0/8")
        .set_text("log.access", directory.join("access.log").display())
        .with("XDG_RUNTIME_DIR", directory.display())
}

/// Sends the subrequest of a proxy to an [`inspected_gate`].
pub(super) async fn authorize(gate: &Gate, method: &str, target: &str) -> Reply {
    let headers = [
        ("x-forwarded-method", method),
        ("x-forwarded-host", "gate.test"),
        ("x-forwarded-uri", target),
    ];
    gate.get("/weir/authorize", &headers).await
}

/// Returns the JSON and the text of `weir explain` at an [`inspected_gate`].
pub(super) async fn explain(gate: &Gate, target: &str) -> (Value, String) {
    let socket = gate.directory().join("weir-gate.sock");
    until("the gate takes questions", async || {
        UnixStream::connect(&socket).await.is_ok()
    })
    .await;
    let mut command = Command::new(weir_testkit::program("weir"));
    command.args(["explain", "GET", &format!("http://gate.test{target}")]);
    command.arg("--address").arg(socket);
    let text = String::from_utf8(command.output().unwrap().stdout).unwrap();
    let json = command.arg("--json").output().unwrap().stdout;
    (serde_json::from_slice(&json).unwrap(), text)
}

/// Returns a body that ends when its sender is dropped.
pub(super) fn channel() -> (mpsc::Sender<Frame<Bytes>>, Body) {
    let (sender, frames) = mpsc::channel(1);
    let body = StreamBody::new(ReceiverStream::new(frames).map(Ok));
    (sender, Body::new(body))
}

pub(super) fn data(text: &'static str) -> Frame<Bytes> {
    Frame::data(text.into())
}
