//! A gate with a file from the manual, and its clients.

use std::{future::pending, net::SocketAddr};

use aws_lc_rs::digest::{SHA256, digest};
use http::Request;
use serde_json::json;
use tokio::task::JoinSet;
use weir_language::requests::{Scope, check};

use crate::gateway::support::{Backend, Body, Client, Gate, Reply, answer, get, until};

const PAGES: [&str; 2] = [
    include_str!("../../../../docs/guides/recipes.md"),
    include_str!("../../../../docs/guides/migration.md"),
];
/// The network that stands for the manual's `192.0.2.0/24`.
pub(super) const OFFICE: u8 = 200;
pub(super) const DAY_S: u64 = 86_400;
/// Maximum number of requests with which a client tries to reach a limit.
pub(super) const MAX_ATTEMPTS: usize = 150;

/// Returns the manual's block of code with this text, for the addresses of the test.
pub(super) fn block(mark: &str, backend: &Backend) -> String {
    let mut blocks = PAGES
        .iter()
        .flat_map(|page| page.split("```").skip(1).step_by(2));
    let block = blocks.find(|block| block.contains(mark)).expect(mark);
    let (_language, code) = block.split_once('\n').unwrap();
    code.replace("http://127.0.0.1:9000", &backend.url())
        .replace("192.0.2.0/24", &format!("127.0.{OFFICE}.0/24"))
}

/// Returns the manual's requests file with this name, which must not even have warnings.
///
/// Minutes become days, so that no bucket refills during a test.
pub(super) fn file(name: &str, backend: &Backend) -> String {
    let text = block(&format!("# {name}\n"), backend);
    let problems = check(&text, Scope::Fleet).problems;
    assert!(problems.is_empty(), "{name}: {problems:?}");
    text.replace("requests/min", "requests/day")
}

/// Stores the API key `key-of-CUSTOMER` for each customer, with its plan.
pub(in crate::gateway) fn add_keys(gate: &Gate, auth: &str, customers: &[(&str, Option<&str>)]) {
    let lines = customers.iter().map(|(customer, plan)| {
        let hash = digest(&SHA256, format!("key-of-{customer}").as_bytes());
        let hex: String = hash
            .as_ref()
            .iter()
            .map(|byte| format!("{byte:02x}"))
            .collect();
        json!({ "auth": auth, "customer": customer, "plan": plan, "sha256": hex }).to_string()
            + "\n"
    });
    gate.write("edge.keys", &lines.collect::<String>());
}

/// Starts a service that responds with the request's target, except that it never responds to `?held`.
pub(super) async fn service() -> Backend {
    Backend::with(async |request| {
        if request.target.ends_with("?held") {
            pending::<()>().await;
        }
        answer(200, request.target)
    })
    .await
}

/// A client with the address `127.0.NETWORK.HOST`.
#[derive(Clone, Copy)]
pub(super) struct Visitor {
    server: SocketAddr,
    address: [u8; 4],
}

impl Visitor {
    pub(super) fn new(server: SocketAddr, network: u8, host: u8) -> Self {
        Self {
            server,
            address: [127, 0, network, host],
        }
    }

    pub(super) async fn send(self, request: Request<Body>) -> Reply {
        Client::from(self.address.into(), self.server)
            .await
            .send(request)
            .await
    }

    pub(super) async fn get(self, target: &str, headers: &[(&str, &str)]) -> Reply {
        self.send(get(target, headers)).await
    }

    /// Returns the number of requests that pass before the first 429, or [`MAX_ATTEMPTS`].
    pub(super) async fn admitted(self, target: &str, headers: &[(&str, &str)]) -> usize {
        for passed in 0..MAX_ATTEMPTS {
            let reply = self.get(target, headers).await;
            if reply.status == 429 {
                return passed;
            }
            assert_eq!(reply.status, 200, "{reply:?}");
        }
        MAX_ATTEMPTS
    }

    /// Sends requests that [`service`] holds, and waits until it has them. Dropping the result ends them.
    pub(super) async fn hold(
        self,
        backend: &Backend,
        count: usize,
        request: impl Fn() -> Request<Body>,
    ) -> JoinSet<Reply> {
        let expected = backend.received().len() + count;
        let held = (0..count).map(|_| self.send(request())).collect();
        until("the service has the requests", async || {
            backend.received().len() == expected
        })
        .await;
        held
    }
}

/// Returns the amount of a limit that remains according to a response, if that names the limit.
pub(super) fn remaining(reply: &Reply, limit: &str) -> Option<u64> {
    let (_, rest) = reply
        .header("ratelimit")?
        .split_once(&format!("\"{limit}\";r="))?;
    rest.split([';', ',']).next()?.parse().ok()
}
