//! The command of Envoy, and parts of its configuration. All addresses are on loopback.

use std::{path::Path, process::Command};

use serde_json::{Value, json};

use crate::process;

/// The start of the `@type` of an extension.
pub const EXTENSIONS: &str = "type.googleapis.com/envoy.extensions";

/// Returns the command for an Envoy with one worker, still without its configuration.
pub fn command(program: &Path) -> Command {
    let mut envoy = process::command(program);
    envoy.args("--concurrency 1 --disable-hot-restart --log-level warn".split(' '));
    envoy
}

/// Returns a listener for HTTP, with routes for all hosts. The router follows `filters`.
pub fn listener(port: u16, routes: &[Value], mut filters: Vec<Value>) -> Value {
    let router = format!("{EXTENSIONS}.filters.http.router.v3.Router");
    filters.push(json!({"name": "router", "typed_config": {"@type": router}}));
    json!({"address": address(port), "filter_chains": [{"filters": [{"name": "http", "typed_config": {
        "@type": format!("{EXTENSIONS}.filters.network.http_connection_manager.v3.HttpConnectionManager"),
        "stat_prefix": "bench",
        "http_filters": filters,
        "route_config": {"virtual_hosts": [{"name": "all", "domains": ["*"], "routes": routes}]},
    }}]}]})
}

/// Returns a cluster that speaks HTTP/1.1.
pub fn cluster(name: &str, ports: &[u16]) -> Value {
    let endpoints = ports
        .iter()
        .map(|&port| json!({"endpoint": {"address": address(port)}}));
    json!({
        "name": name,
        "load_assignment": {"cluster_name": name, "endpoints": [{"lb_endpoints": Vec::from_iter(endpoints)}]},
    })
}

/// Returns the address of a port.
pub fn address(port: u16) -> Value {
    json!({"socket_address": {"address": "127.0.0.1", "port_value": port}})
}
