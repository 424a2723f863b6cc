//! The route of a request, and the head that its service gets.

mod headers;
mod paths;
mod patterns;
mod preflights;
mod trusted_headers;

use crate::gateway::support::{Backend, Gate, Reply};

/// Starts a gate with an open route `/`, a guarded `/admin`, and `more`. It trusts the test as a proxy.
async fn site(version: u8, more: &str) -> (Backend, Gate) {
    let backend = Backend::echo().await;
    let guards = "[defaults]\nauth = []\n[[auth]]\nname = 'staff'\napi_keys = {}\n";
    let file = backend.requests(&[guards, &route("admin", "auth = 'staff'"), more].concat());
    let gate = Gate::new(&file.replace("version = 2", &format!("version = {version}")));
    let gate = gate
        .set("client.trusted_proxies", "['127.0.0.1/32']")
        .set("client.forward_auth", "['127.0.0.1/32']");
    (backend, gate.start().await)
}

/// Returns a route whose path is its name.
fn route(name: &str, more: &str) -> String {
    format!("[[route]]\nname = '{name}'\npath = '/{name}'\nservice = 'backend'\n{more}\n")
}

/// Describes a request in a subrequest, as another proxy does.
async fn subrequest(gate: &Gate, method: &str, target: &str, headers: &[(&str, &str)]) -> Reply {
    let described = [
        ("x-forwarded-method", method),
        ("x-forwarded-host", "gate.test"),
        ("x-forwarded-uri", target),
    ];
    gate.get("/weir/authorize", &[&described, headers].concat())
        .await
}
