//! Reads a gate file key by key.

use std::{net::SocketAddr, path::PathBuf};

use http::HeaderName;
use weir_counting::PeerTlsFiles;
use weir_language::{
    Diagnostic, Document, Outcome, Table, Value,
    host::{self, absolute_path},
    quantity,
    requests::{self, absent_feature},
};
use weir_model::prefix::Prefix;
use weir_serving::SocketAddress;

use super::settings::{
    Api, Config, DEFAULT_ADMIN, DEFAULT_NODE_SOCKET, DEFAULT_STATE_DIR, PEERS_PORT, Port, RateLimit,
};

/// The keys that people look for in other tables, each with its own.
const MISTAKEN_KEYS: [(&str, &str); 4] = [
    ("forward_auth", "[client]"),
    ("redirect_port", "[http]"),
    ("trusted_headers", "[client]"),
    ("max_buffered", "[client]"),
];

/// Maximum number of addresses in one `listen`.
const MAX_ADDRESSES: usize = 16;
/// Maximum number of prefixes in `trusted_proxies`, and in `forward_auth`.
const MAX_TRUSTED_PROXIES: usize = 1_024;
/// Maximum number of entries in `socket_directories`.
const MAX_SOCKET_DIRECTORIES: usize = 64;
/// Maximum number of entries in `members`. There are no more partitions.
const MAX_MEMBERS: usize = weir_gate_core::PARTITIONS;
/// Maximum value of `max_connections`.
const MAX_CONNECTIONS: u64 = 10_000_000;
/// Minimum value of `max_buffered`.
const MIN_BUFFERED_BYTES: u64 = 1_000_000;
/// Maximum value of `workers`.
const MAX_WORKERS: u64 = 1_024;
/// Longest path of a Unix socket: `sun_path` without the terminating zero.
const SOCKET_PATH_BYTES: usize = 107;

/// Parses a gate file, and returns every problem. An empty text has all defaults.
#[must_use]
pub fn check(text: &str) -> Outcome<Config> {
    check_with_listen(text, None)
}

/// Does the same as [`check`]. `listen` is the address of `--listen`, with which `[http]` needs none of its own.
pub(crate) fn check_with_listen(text: &str, listen: Option<SocketAddr>) -> Outcome<Config> {
    let document = Document::parse(text);
    let config = read(document.root(), listen);
    document.finish(Some(config))
}

/// A key with an error keeps its default, since the document then returns no value.
fn read(mut root: Table<'_>, listen: Option<SocketAddr>) -> Config {
    let state_dir = root.optional("state_dir").and_then(absolute_path);
    let mut config = Config {
        requests: root.optional("requests").and_then(absolute_path),
        has_state_dir: state_dir.is_some(),
        state_dir: state_dir.unwrap_or_else(|| DEFAULT_STATE_DIR.into()),
        secrets: root.optional("secrets").and_then(absolute_path),
        node_socket: DEFAULT_NODE_SOCKET.into(),
        http: Vec::from_iter(listen),
        https: Vec::new(),
        proxy: weir_proxy::Settings::default(),
        socket_directories: None,
        peers_listen: None,
        advertise: None,
        members: Vec::new(),
        peers_tls: None,
        ratelimit: None,
        api: Api::default(),
        usage_log: None,
        admin: Port::Default(DEFAULT_ADMIN),
        admin_token_file: None,
    };
    set(&mut config.proxy.workers, &mut root, "workers", |value| {
        value.integer(1..=MAX_WORKERS)?.try_into().ok()
    });
    type Reader = fn(&mut Table<'_>, &mut Config);
    let tables: [(_, Reader); 11] = [
        ("http", http),
        ("https", https),
        ("client", client),
        ("timeouts", timeouts),
        ("services", services),
        ("peers", peers),
        ("node", node),
        ("ratelimit", ratelimit),
        ("api", api),
        ("log", log),
        ("admin", admin),
    ];
    for (name, read) in tables {
        if let Some(mut table) = root.table(name) {
            read(&mut table, &mut config);
            table.misplaced(&[("secrets", "the first lines, above all tables")]);
            let of_others = MISTAKEN_KEYS
                .iter()
                .filter(|(_, place)| place.trim_matches(['[', ']']) != name);
            table.misplaced(&Vec::from_iter(of_others.copied()));
            table.finish_with(absent_feature);
        }
    }
    let elsewhere = ["defaults", "route", "action", "service", "auth", "limit"];
    root.misplaced(&elsewhere.map(|key| (key, "the requests file")));
    root.misplaced(&MISTAKEN_KEYS);
    root.finish_with(absent_feature);
    config
}

/// Replaces a default if the table has the key.
fn set<'d, T>(
    place: &mut T,
    table: &mut Table<'d>,
    key: &'static str,
    read: impl FnOnce(Value<'d>) -> Option<T>,
) {
    if let Some(value) = table.optional(key).and_then(read) {
        *place = value;
    }
}

/// Reads a list, or one element alone.
fn list<T>(
    value: &Value<'_>,
    most: usize,
    parse: impl Fn(&str) -> Result<T, Diagnostic>,
) -> Vec<T> {
    let elements = value.list(most).unwrap_or_default().into_iter();
    elements.filter_map(|value| value.parsed(&parse)).collect()
}

fn addresses(table: &mut Table<'_>, port: u16) -> Vec<SocketAddr> {
    let value = table.required("listen", &format!("\"[::]:{port}\""));
    let parse = |text: &str| host::socket_address(text, port);
    value.map_or_else(Vec::new, |value| list(&value, MAX_ADDRESSES, parse))
}

fn http(table: &mut Table<'_>, config: &mut Config) {
    if config.http.is_empty() {
        config.http = addresses(table, 80);
    } else if let Some(value) = table.optional("listen") {
        // `--listen` has priority, but the key must be valid.
        list(&value, MAX_ADDRESSES, |text| host::socket_address(text, 80));
    }
    set(&mut config.proxy.redirect, table, "redirect", |value| {
        value.boolean()
    });
    if let Some(value) = table.optional("redirect_port") {
        let port = value.integer(1..=u16::MAX.into());
        config.proxy.redirect_port = port.and_then(|port| port.try_into().ok());
        if !config.proxy.redirect {
            value.warning(
                Diagnostic::new("`redirect_port` has no effect, since the gate does not redirect")
                    .suggest("add `redirect = true`"),
            );
        }
    }
}

fn https(table: &mut Table<'_>, config: &mut Config) {
    config.https = addresses(table, 443);
    let certificates = table.required("certificates", "\"/etc/weir/certificates\"");
    config.proxy.certificates = certificates.and_then(absolute_path);
}

fn client(table: &mut Table<'_>, config: &mut Config) {
    let proxy = &mut config.proxy;
    let trusted = table.optional("trusted_proxies");
    if let Some(value) = &trusted {
        let danger = "every client is trusted, and can choose its address for limits";
        proxy.trusted_proxies = proxies(value, danger);
    }
    if let Some(value) = table.optional("forward_auth") {
        let danger = "every client can send subrequests, and so read the headers of routes and use up the limits of any address";
        proxy.forward_auth = proxies(&value, danger);
    }
    set(&mut proxy.client_header, table, "header", |value| {
        value.parsed(header_name)
    });
    set(
        &mut proxy.proxy_protocol,
        table,
        "proxy_protocol",
        |value| {
            let is_on = value.boolean()?;
            if is_on && trusted.is_none() {
                value.error(
                    Diagnostic::new(
                        "only trusted proxies may send the PROXY protocol, and there are none",
                    )
                    .suggest("add `trusted_proxies = [\"198.51.100.0/24\"]`"),
                );
            }
            Some(is_on)
        },
    );
    let has_proxies = trusted.is_some() || !proxy.forward_auth.is_empty();
    proxy.trusted_headers = super::trusted_headers::read(table, proxy, has_proxies);
    set(
        &mut proxy.bounds.max_connections,
        table,
        "max_connections",
        |value| value.integer(1..=MAX_CONNECTIONS)?.try_into().ok(),
    );
    set(
        &mut proxy.bounds.max_buffered,
        table,
        "max_buffered",
        buffered_bytes,
    );
}

/// Reads the prefixes of proxies. It warns of a `danger` if one of them has all addresses.
fn proxies(value: &Value<'_>, danger: &str) -> Vec<Prefix> {
    let prefixes = list(value, MAX_TRUSTED_PROXIES, host::prefix);
    if prefixes.iter().any(|prefix| prefix.length() == 0) {
        value.warning(Diagnostic::new(danger).suggest("list the prefixes of your proxies only"));
    }
    prefixes
}

fn buffered_bytes(value: Value<'_>) -> Option<usize> {
    let bytes = value.amount(requests::bytes)?;
    if bytes.is_some_and(|bytes| bytes < MIN_BUFFERED_BYTES) {
        value.error(
            Diagnostic::new(
                "`max_buffered` is below 1 MB, so a body of the default `max_body` would not fit",
            )
            .suggest("write a size like \"256 MB\", which is the default"),
        );
    }
    Some(
        bytes
            .and_then(|bytes| bytes.try_into().ok())
            .unwrap_or(usize::MAX),
    )
}

fn header_name(text: &str) -> Result<HeaderName, Diagnostic> {
    text.trim().parse().map_err(|_| {
        let found = text.escape_debug();
        Diagnostic::new(format!("\"{found}\" is not the name of a header"))
            .suggest("write it like \"x-forwarded-for\"")
    })
}

fn timeouts(table: &mut Table<'_>, config: &mut Config) {
    let bounds = &mut config.proxy.bounds;
    for (key, time) in [
        ("head", &mut bounds.head),
        ("idle", &mut bounds.idle),
        ("stall", &mut bounds.stall),
        ("tunnel_idle", &mut bounds.tunnel_idle),
        ("drain", &mut bounds.drain),
        ("drain_idle", &mut bounds.drain_idle),
        ("check_interval", &mut bounds.check_interval),
    ] {
        set(time, table, key, |value| value.parsed(quantity::duration));
    }
}

fn services(table: &mut Table<'_>, config: &mut Config) {
    let value = table.optional("socket_directories");
    let listed = value.and_then(|value| value.list(MAX_SOCKET_DIRECTORIES));
    config.socket_directories =
        listed.map(|all| all.into_iter().filter_map(absolute_path).collect());
}

fn peers(table: &mut Table<'_>, config: &mut Config) {
    let listen = table.optional("listen");
    let address = |text| host::socket_address(text, PEERS_PORT);
    config.peers_listen = listen.and_then(|value| value.parsed(address));
    let port = config.peers_listen.map_or(PEERS_PORT, |own| own.port());
    let reachable = |text: &str| host::reachable(text, port);
    if let Some(value) = table.optional("members") {
        config.members = list(&value, MAX_MEMBERS, reachable);
    }
    if let Some(value) = table.optional("advertise") {
        config.advertise = value.parsed(reachable);
        if !config.members.is_empty() {
            value.key_error(
                Diagnostic::new(
                    "`advertise` is for a fleet, and `members` is for gates without one",
                )
                .suggest("remove one of them"),
            );
        }
    }
    config.peers_tls = table.table("tls").and_then(peers_tls);
}

fn peers_tls(mut table: Table<'_>) -> Option<PeerTlsFiles> {
    let mut file = |key, example| table.required(key, example).and_then(absolute_path);
    let ca = file("ca_file", "\"/etc/weir/ca.pem\"");
    let certificate = file("certificate_file", "\"/etc/weir/gate.pem\"");
    let key = file("key_file", "\"/etc/weir/gate.key\"");
    table.finish();
    Some(PeerTlsFiles {
        ca: ca?,
        certificate: certificate?,
        key: key?,
    })
}

fn node(table: &mut Table<'_>, config: &mut Config) {
    set(&mut config.node_socket, table, "socket", |value| {
        value.parsed(socket_path)
    });
}

fn ratelimit(table: &mut Table<'_>, config: &mut Config) {
    let listen = table.required("listen", "\"unix:/run/weir-gate/ratelimit.sock\"");
    let listen = listen.and_then(|value| value.parsed(|text| port_or_socket(text, 8081)));
    let files = table.required("files", "\"/etc/weir/ratelimit\"");
    let both = listen.zip(files.and_then(absolute_path));
    config.ratelimit = both.map(|(listen, files)| RateLimit { listen, files });
}

fn api(table: &mut Table<'_>, config: &mut Config) {
    let token_file = table.optional("token_file");
    let has_token = token_file.is_some();
    let api = &mut config.api;
    api.token_file = token_file.and_then(absolute_path);
    if let Some(value) = table.optional("redis") {
        api.redis = value.parsed(|text| api_address(text, Api::USUAL_REDIS, has_token));
    }
    if let Some(value) = table.optional("http") {
        api.http = value.parsed(|text| api_address(text, Api::USUAL_HTTP, has_token));
        let is_any_port = matches!(api.http, Some(SocketAddress::Tcp(own)) if own.port() == 0);
        if api.http.is_some() && api.http == api.redis && !is_any_port {
            value.error(
                Diagnostic::new("`http` has the same address as `redis`")
                    .suggest("give each protocol its own address, or remove one of them"),
            );
        }
    }
}

fn api_address(
    text: &str,
    usual: SocketAddr,
    has_token: bool,
) -> Result<SocketAddress, Diagnostic> {
    let address = port_or_socket(text, usual.port()).map_err(|error| {
        error.suggest(format!(
            "write it like \"{usual}\" or \"unix:/run/weir-gate/api.sock\""
        ))
    })?;
    if has_token || address.is_local() {
        return Ok(address);
    }
    Err(Diagnostic::new(format!(
        "{address} is not a loopback address, and without a token every caller could spend any customer's limits"
    ))
    .suggest(format!("add `token_file = \"/etc/weir/api-token\"` to [api], or write \"{usual}\"")))
}

/// Parses an address with a port, or the path of a Unix socket. Suggestions show the `usual` port.
fn port_or_socket(text: &str, usual: u16) -> Result<SocketAddress, Diagnostic> {
    match text.trim() {
        path if path.starts_with("unix:") || path.starts_with('/') => {
            socket_path(path).map(SocketAddress::Unix)
        }
        address => host::socket_address(address, usual).map(SocketAddress::Tcp),
    }
}

/// Parses `/PATH`, `unix:/PATH` or `unix:///PATH`.
fn socket_path(text: &str) -> Result<PathBuf, Diagnostic> {
    let prefixes = ["unix://", "unix:"].into_iter();
    let path = prefixes
        .filter_map(|prefix| text.strip_prefix(prefix))
        .next();
    let path = path.unwrap_or(text);
    if path.starts_with('/') && path.len() <= SOCKET_PATH_BYTES {
        return Ok(path.into());
    }
    Err(Diagnostic::new(format!(
        "\"{}\" is not the absolute path of a socket, with at most {SOCKET_PATH_BYTES} bytes",
        path.escape_debug()
    )))
}

fn log(table: &mut Table<'_>, config: &mut Config) {
    let path = |value: Value<'_>| match value.string()? {
        standard_output @ "-" => Some(standard_output.into()),
        _ => absolute_path(value),
    };
    config.proxy.access_log = table.optional("access").and_then(path);
    config.usage_log = table.optional("usage").and_then(path);
    if config.usage_log.is_some() && config.usage_log == config.proxy.access_log {
        table.error(
            Diagnostic::new("`usage` and `access` name the same file")
                .suggest("give the usage records a file of their own"),
        );
    }
}

fn admin(table: &mut Table<'_>, config: &mut Config) {
    config.admin_token_file = table.optional("token_file").and_then(absolute_path);
    let address = |text: &str| host::socket_address(text, DEFAULT_ADMIN.port()).map(Port::Given);
    set(&mut config.admin, table, "listen", |value| {
        value.parsed(address)
    });
}
