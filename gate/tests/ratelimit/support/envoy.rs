//! A real Envoy in front of servers. It is also its own upstream.

use std::{fs, net::SocketAddr, path::Path, process::Command};

use serde_json::{Value, json};
use tempfile::TempDir;

use super::{Process, Reply, free_address, http, http::statistic, until};

/// The place where `cargo xtask setup` installs Envoy.
const PROGRAM: &str = concat!(
    env!("CARGO_MANIFEST_DIR"),
    "/../target/tools/envoy/_bin/envoy"
);
const TYPES: &str = "type.googleapis.com/envoy.extensions";
/// The names of the upstream clusters. Each answers with its name in the header `x-upstream`.
const UPSTREAMS: [&str; 3] = ["upstream", "service_1", "service_2"];
/// Envoy's default of 20 ms is too short for a busy machine.
const TIMEOUT: &str = "60s";

/// The parts of Envoy's configuration that tests change.
pub(crate) struct EnvoyConfig {
    /// The routes. The default limits every path by the descriptor `tenant`, from `x-tenant`.
    pub routes: Vec<Value>,
    /// The settings of the rate limit filter. The domain is `edge`.
    pub filter: Value,
    /// The filters between it and the router.
    pub later_filters: Vec<Value>,
    /// The cluster of the servers, which Envoy uses in turn.
    pub cluster: Value,
    /// The format of a line of the access log, if there is one.
    pub access_log: Option<&'static str>,
}

/// Returns an action that makes the entry `key` of the header `x-KEY`.
pub(crate) fn header_action(key: &str) -> Value {
    json!({ "request_headers": { "header_name": format!("x-{key}"), "descriptor_key": key } })
}

/// Returns a route to the cluster `upstream`, with a list of `rate_limits`.
pub(crate) fn route(prefix: &str, rate_limits: Value) -> Value {
    json!({
        "match": { "prefix": prefix },
        "route": { "cluster": "upstream", "timeout": TIMEOUT },
        "typed_per_filter_config": { "envoy.filters.http.ratelimit": {
            "@type": format!("{TYPES}.filters.http.ratelimit.v3.RateLimitPerRoute"),
            "rate_limits": rate_limits,
        }},
    })
}

impl EnvoyConfig {
    pub(crate) fn new(servers: &[SocketAddr]) -> Self {
        let mut cluster = cluster("ratelimit", servers);
        cluster["typed_extension_protocol_options"] = json!({
            "envoy.extensions.upstreams.http.v3.HttpProtocolOptions": {
                "@type": format!("{TYPES}.upstreams.http.v3.HttpProtocolOptions"),
                "explicit_http_config": { "http2_protocol_options": {} },
            },
        });
        Self {
            routes: vec![route(
                "/",
                json!([{ "actions": [header_action("tenant")] }]),
            )],
            filter: json!({
                "@type": format!("{TYPES}.filters.http.ratelimit.v3.RateLimit"),
                "domain": "edge",
                "timeout": TIMEOUT,
                "enable_x_ratelimit_headers": "DRAFT_VERSION_03",
                "rate_limit_service": {
                    "transport_api_version": "V3",
                    "grpc_service": { "envoy_grpc": { "cluster_name": "ratelimit" } },
                },
            }),
            later_filters: Vec::new(),
            cluster,
            access_log: None,
        }
    }

    /// Starts Envoy, and waits until it is ready.
    pub(crate) async fn start(self) -> Envoy {
        assert!(
            Path::new(PROGRAM).exists(),
            "no Envoy; run `cargo xtask setup`"
        );
        let (address, admin) = (free_address(), free_address());
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("envoy.json");
        fs::write(&path, self.bootstrap(address, admin).to_string()).unwrap();
        let mut command = Command::new(PROGRAM);
        let options = "--disable-hot-restart --concurrency 1 --log-level warn --config-path";
        command.args(options.split(' ')).arg(path);
        command.args(["--file-flush-interval-msec", "50"]);
        let mut process = Process::spawn(&mut command, &directory.path().join("envoy.log"));
        until("Envoy is ready", async || {
            assert_eq!(process.exit_status(), None, "Envoy has ended");
            let reply = http(admin, "/ready", &[], "").await;
            reply.is_ok_and(|reply| reply.status == 200)
        })
        .await;
        Envoy {
            address,
            admin,
            process,
            _directory: directory,
        }
    }

    fn bootstrap(self, address: SocketAddr, admin: SocketAddr) -> Value {
        let mut filters = self.later_filters;
        let name = "envoy.filters.http.ratelimit";
        filters.insert(0, json!({ "name": name, "typed_config": self.filter }));
        let mut listeners = vec![listener("edge", address, filters, &self.routes)];
        if let Some(format) = self.access_log {
            let manager = &mut listeners[0]["filter_chains"][0]["filters"][0]["typed_config"];
            manager["access_log"] = json!([{ "name": "log", "typed_config": {
                "@type": format!("{TYPES}.access_loggers.stream.v3.StderrAccessLog"),
                "log_format": { "text_format_source": { "inline_string": format } },
            }}]);
        }
        let mut clusters = vec![self.cluster];
        for name in UPSTREAMS {
            let address = free_address();
            let answer = json!({
                "match": { "prefix": "/" },
                "direct_response": { "status": 200 },
                "response_headers_to_add": [{ "header": { "key": "x-upstream", "value": name } }],
            });
            listeners.push(listener(name, address, Vec::new(), &[answer]));
            clusters.push(cluster(name, &[address]));
        }
        json!({
            "admin": { "address": socket(admin) },
            "static_resources": { "listeners": listeners, "clusters": clusters },
        })
    }
}

fn socket(address: SocketAddr) -> Value {
    json!({ "socket_address": { "address": address.ip().to_string(), "port_value": address.port() } })
}

fn cluster(name: &str, addresses: &[SocketAddr]) -> Value {
    let endpoint = |address: &SocketAddr| json!({ "endpoint": { "address": socket(*address) } });
    let endpoints: Value = addresses.iter().map(endpoint).collect();
    json!({
        "name": name,
        "connect_timeout": TIMEOUT,
        "load_assignment": { "cluster_name": name, "endpoints": [{ "lb_endpoints": endpoints }] },
    })
}

fn listener(name: &str, address: SocketAddr, mut filters: Vec<Value>, routes: &[Value]) -> Value {
    filters.push(json!({
        "name": "envoy.filters.http.router",
        "typed_config": { "@type": format!("{TYPES}.filters.http.router.v3.Router") },
    }));
    json!({
        "address": socket(address),
        "filter_chains": [{ "filters": [{
            "name": "envoy.filters.network.http_connection_manager",
            "typed_config": {
                "@type": format!("{TYPES}.filters.network.http_connection_manager.v3.HttpConnectionManager"),
                "stat_prefix": name,
                "delayed_close_timeout": "0s",
                "http_filters": filters,
                "route_config": { "virtual_hosts": [{ "name": name, "domains": ["*"], "routes": routes }] },
            },
        }]}],
    })
}

/// A running Envoy.
pub(crate) struct Envoy {
    /// The address for clients.
    pub address: SocketAddr,
    admin: SocketAddr,
    process: Process,
    _directory: TempDir,
}

impl Envoy {
    /// Waits for a line of the log that begins with this text, and returns its rest.
    pub(crate) async fn logged(&self, start: &str) -> String {
        let find = || {
            let log = self.process.log();
            let mut lines = log.split_inclusive('\n');
            lines.find_map(|line| Some(line.strip_prefix(start)?.strip_suffix('\n')?.to_owned()))
        };
        until(&format!("Envoy logs {start}"), async || find().is_some()).await;
        find().unwrap()
    }

    pub(crate) async fn send(&self, path: &str, headers: &[(&str, &str)]) -> Reply {
        http(self.address, path, headers, "").await.unwrap()
    }

    /// Sends a request several times, and returns the status of each reply.
    pub(crate) async fn statuses(
        &self,
        times: usize,
        path: &str,
        headers: &[(&str, &str)],
    ) -> Vec<u16> {
        let mut statuses = Vec::new();
        for _ in 0..times {
            statuses.push(self.send(path, headers).await.status);
        }
        statuses
    }

    /// Returns the number of calls to the servers that failed: Envoy's `ratelimit.error`.
    pub(crate) async fn errors(&self) -> u64 {
        statistic(self.admin, "cluster.upstream.ratelimit.error").await
    }
}
