//! A gate behind a trusted proxy, so that a test chooses the address of each client.

use serde_json::Value;

use crate::gateway::support::{Backend, Gate, Received, Reply, answer, request, until};

pub(super) const CLIENT: &str = "192.0.2.1";

pub(super) struct Site {
    pub(super) gate: Gate,
    pub(super) backend: Backend,
}

impl Site {
    /// Starts a site whose service responds with the status in the header `status`, and never for `status: none`.
    /// `more` follows the last key of its route `all`.
    pub(super) async fn start(more: &str) -> Self {
        Self::start_with(more, |gate| gate).await
    }

    pub(super) async fn start_with(more: &str, change: impl Fn(Gate) -> Gate) -> Self {
        let backend = Backend::with(|request: Received| async move {
            match request.header("status").map_or(Ok(200), str::parse) {
                Ok(status) => answer(status, ""),
                Err(_) => std::future::pending().await,
            }
        })
        .await;
        let gate = Gate::new(&backend.requests(more));
        let log = gate.directory().join("access.log");
        let gate = gate
            .set("client.trusted_proxies", "['127.0.0.0/8']")
            .set("client.forward_auth", "['127.0.0.0/8']")
            .set_text("log.access", log.display());
        Self {
            gate: change(gate).start().await,
            backend,
        }
    }

    /// Sends a request such as `GET /`.
    pub(super) async fn send(&self, client: &str, line: &str, headers: &[(&str, &str)]) -> Reply {
        let (method, target) = line.split_once(' ').unwrap();
        let headers = [headers, &[("x-forwarded-for", client)]].concat();
        self.gate.send(request(method, target, &headers, "")).await
    }

    /// Describes the same request in a subrequest.
    pub(super) async fn ask(&self, client: &str, line: &str, headers: &[(&str, &str)]) -> Reply {
        let (method, target) = line.split_once(' ').unwrap();
        let described = [
            ("x-forwarded-method", method),
            ("x-forwarded-host", "gate.test"),
            ("x-forwarded-uri", target),
        ];
        self.send(
            client,
            "GET /weir/authorize",
            &[headers, &described].concat(),
        )
        .await
    }

    /// Waits for the line of a response in the access log.
    pub(super) async fn logged(&self, reply: &Reply) -> Value {
        let find = || {
            let text = std::fs::read_to_string(self.gate.directory().join("access.log")).ok()?;
            let mut lines = text.lines().filter_map(|line| line.parse::<Value>().ok());
            lines.find(|line| line["request_id"].as_str() == reply.header("x-request-id"))
        };
        until("the line is written", async || find().is_some()).await;
        find().unwrap()
    }
}

/// Returns a further route to the site's service.
pub(super) fn route(name: &str, path: &str, more: &str) -> String {
    format!("[[route]]\nname = '{name}'\npath = '{path}'\nservice = 'backend'\n{more}\n")
}
