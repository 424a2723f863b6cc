//! A real Envoy in front of rate limit servers.

use std::path::Path;

use anyhow::Result;
use serde_json::{Value, json};
use weir_bench_servers::{
    Process,
    envoy::{self, EXTENSIONS, address, listener},
    free_ports, wait_until,
};

use crate::{
    client::{Connection, figure},
    servers::{DOMAIN, Limit},
};

/// An Envoy with its default timeout of 20 ms, and a connection to it. The value of a header with the
/// name of a limit selects a counter of that limit.
pub(crate) struct Envoy {
    pub(crate) connection: Connection,
    admin_port: u16,
    _process: Process,
}

impl Envoy {
    /// Starts an Envoy that spreads its calls over the healthy ones of the servers at these ports.
    pub(crate) async fn start(program: &Path, servers: &[u16], limits: &[Limit]) -> Result<Self> {
        let ports = free_ports(3)?;
        let mut envoy = envoy::command(program);
        envoy
            .arg("--config-yaml")
            .arg(configuration(&ports, servers, limits).to_string());
        let process = Process::start(&mut envoy, ports[0]).await?;
        let envoy = Self {
            connection: Connection::open(ports[0], "/").await?,
            admin_port: ports[1],
            _process: process,
        };
        envoy.wait_for_servers(servers.len()).await?;
        Ok(envoy)
    }

    /// Returns the number of calls that failed or took too long.
    pub(crate) async fn errors(&self) -> Result<u64> {
        figure(self.admin_port, ".ratelimit.error").await
    }

    pub(crate) async fn wait_for_servers(&self, count: usize) -> Result<()> {
        let healthy = async || figure(self.admin_port, "cluster.weir.membership_healthy").await;
        wait_until("healthy servers", async || {
            Ok(healthy().await? == count as u64)
        })
        .await
    }
}

fn configuration(ports: &[u16], servers: &[u16], limits: &[Limit]) -> Value {
    let action = |&(key, ..): &Limit| json!({"actions": [{"request_headers": {"header_name": key, "descriptor_key": key}}]});
    let limited = json!({"match": {"prefix": "/"}, "route": {
        "cluster": "upstream",
        "rate_limits": Vec::from_iter(limits.iter().map(action)),
    }});
    let filter = json!({"name": "limit", "typed_config": {
        "@type": format!("{EXTENSIONS}.filters.http.ratelimit.v3.RateLimit"),
        "domain": DOMAIN,
        "rate_limit_service": {"grpc_service": {"envoy_grpc": {"cluster_name": "weir"}}},
    }});
    // Envoy asks for no limit on a route with a direct response, so a second listener is the upstream.
    let answered = json!({"match": {"prefix": "/"}, "direct_response": {"status": 200}});
    let mut weir = cluster("weir", servers);
    weir["health_checks"] = json!([{
        "grpc_health_check": {"service_name": "ratelimit"},
        "timeout": "1s", "interval": "0.25s", "no_traffic_interval": "0.25s",
        "unhealthy_threshold": 1, "healthy_threshold": 1,
    }]);
    json!({
        "admin": {"address": address(ports[1])},
        "static_resources": {
            "listeners": [listener(ports[0], &[limited], vec![filter]), listener(ports[2], &[answered], Vec::new())],
            "clusters": [weir, cluster("upstream", &ports[2..])],
        },
    })
}

/// Returns a cluster that speaks HTTP/2.
fn cluster(name: &str, ports: &[u16]) -> Value {
    let mut cluster = envoy::cluster(name, ports);
    cluster["typed_extension_protocol_options"] = json!({"envoy.extensions.upstreams.http.v3.HttpProtocolOptions": {
        "@type": format!("{EXTENSIONS}.upstreams.http.v3.HttpProtocolOptions"),
        "explicit_http_config": {"http2_protocol_options": {}},
    }});
    cluster
}
