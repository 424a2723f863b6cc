//! Tests of the ports for applications.

mod amounts;
mod calls;
pub(super) mod client;
mod flags;
mod handshakes;
mod http;
mod limits;
mod openapi;
mod periods;
mod pipelines;
mod ports;
mod redis;
pub(super) mod reload;
mod repetitions;
mod resets;
mod throttle;
pub(super) mod tickets;

use std::net::SocketAddr;

use super::support::{Client, Gate, Reply, request};

/// The token of [`with_token`].
const TOKEN: &str = "correct-horse+7/battery=";
/// The headers of a call over HTTP without a token.
const HEADERS: [(&str, &str); 2] = [("host", "localhost"), ("content-type", "application/json")];

/// An action with two calls for each phone, and one with 100,000 for all. Neither refills during a test.
const SMS: &str = r#"version = 2
action = [{ name = "sms", attributes = ["phone"] }, { name = "summarize" }]
limit = [
    { name = "phone", actions = ["sms"], per = ["phone"], rate = "1 requests/h", burst = "2 requests" },
    { name = "all", actions = ["summarize"], rate = "1 requests/h", burst = "100000 requests" },
]
"#;

/// Starts a gate with both ports. [`Gate::api_redis`] and [`Gate::api_http`] return their addresses.
async fn start(requests: &str) -> Gate {
    Gate::new(requests).with_api().start().await
}

/// Prepares a gate with both ports, which need [`TOKEN`].
fn with_token(requests: &str) -> Gate {
    let gate = Gate::new(requests).with_api();
    let file = gate.write("api-token", &format!("{TOKEN}\n"));
    gate.set_text("api.token_file", file.display())
}

/// Makes a call over HTTP on a new connection.
async fn post(server: SocketAddr, path: &str, body: &str) -> Reply {
    let call = request("POST", path, &HEADERS, body);
    Client::http1(server).await.send(call).await
}
