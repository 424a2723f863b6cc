//! The endpoints of services.

mod checks;
mod choice;
mod names;
mod transports;

use std::collections::BTreeSet;

use super::support::{Backend, Client, Gate, answer, get, until};

/// Returns a requests file with one service and one route for all paths, each with further lines.
fn file(service: &str, route: &str) -> String {
    format!(
        "version = 2\n[[service]]\nname = 'app'\n{service}\n\
         [[route]]\nname = 'all'\npath = '/'\nservice = 'app'\n{route}\n"
    )
}

/// Starts a backend whose responses have this body.
async fn named(name: &'static str) -> Backend {
    Backend::with(move |_| async move { answer(200, name) }).await
}

/// Returns the bodies of so many successful requests that each of three endpoints gets some.
async fn responders(gate: &Gate) -> BTreeSet<String> {
    let mut client = Client::http1(gate.http).await;
    let mut bodies = BTreeSet::new();
    for _ in 0..60 {
        let reply = client.send(get("/", &[])).await;
        assert_eq!(reply.status, 200, "{reply:?}");
        bodies.insert(reply.body);
    }
    bodies
}

async fn has_healthy(gate: &Gate, count: f64) {
    let what = format!("{count} endpoints are healthy");
    until(&what, async || {
        gate.metric("weir_upstream_healthy").await == count
    })
    .await;
}
