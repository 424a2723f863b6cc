//! Gates and bodies that several tests of the proxy use.

use bytes::Bytes;
use futures::StreamExt as _;
use http_body::Frame;
use http_body_util::StreamBody;
use serde_json::Value;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

use crate::gateway::support::{Backend, Body, Gate, until};

pub(super) const GRPC: (&str, &str) = ("content-type", "application/grpc");

/// Starts a gate in front of an echo. `more` follows the last key of its one route.
pub(super) async fn echo_gate(more: &str) -> (Backend, Gate) {
    let backend = Backend::echo().await;
    let gate = Gate::new(&backend.requests(more)).start().await;
    (backend, gate)
}

/// Returns a requests file with one route for all paths. `more` follows the keys of its service.
pub(super) fn service(endpoints: &[String], more: &str) -> String {
    format!(
        "version = 1\n[[route]]\nname = 'all'\npath = '/'\nservice = 'backend'\n\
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

/// Returns a body that ends when its sender is dropped.
pub(super) fn channel() -> (mpsc::Sender<Frame<Bytes>>, Body) {
    let (sender, frames) = mpsc::channel(1);
    let body = StreamBody::new(ReceiverStream::new(frames).map(Ok));
    (sender, Body::new(body))
}

pub(super) fn data(text: &'static str) -> Frame<Bytes> {
    Frame::data(text.into())
}
