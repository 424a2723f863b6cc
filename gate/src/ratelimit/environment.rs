//! The environment variables of the reference server, and Weir's own.

use std::{path::PathBuf, time::Duration};

use http::{HeaderMap, HeaderName, HeaderValue};
use tonic::metadata::MetadataMap;
use tracing::Level;
use weir_model::file::closest;
use weir_tls::{NamedClientFiles, NamedClients, NamedServerFiles, NamedServers, is_certifiable};

use super::{
    files::directory::Directory,
    logs::Logs,
    service::{HeaderNames, Options},
    settings::{Backoff, Grpc, Settings, Sink, Source, Statsd, Xds},
    variables::{Result, VariableError, Variables},
};
use crate::counting::{self, Mode, PeerTlsFiles};

const ANY_HOST: &str = "0.0.0.0";
/// The authorities of Debian, for an xDS server whose authority is not given.
const SYSTEM_AUTHORITIES: &str = "/etc/ssl/certs/ca-certificates.crt";
/// The default of gRPC.
const DEFAULT_MAX_MESSAGE_BYTES: usize = 4 << 20;
/// Beginnings of the names of variables that have no effect.
const WITHOUT_EFFECT: [&str; 8] = [
    "REDIS_",
    "MEMCACHE_",
    "BACKEND_TYPE",
    "CACHE_KEY_PREFIX",
    "EXPIRATION_JITTER_MAX_SECONDS",
    "LOCAL_CACHE_SIZE_IN_BYTES",
    "TRACING_",
    "OTEL_",
];
/// Beginnings of the names of variables that rename metrics.
const RENAMING: [&str; 3] = [
    "PROMETHEUS_MAPPER_YAML",
    "USE_DOG_STATSD_MOGRIFIERS",
    "DOG_STATSD_MOGRIFIER_",
];

/// The variable and value by which Envoy Gateway asks for the names that the metrics have anyway.
const USUAL_MAPPER: (&str, &str) = ("PROMETHEUS_MAPPER_YAML", "/etc/statsd-exporter/conf.yaml");

/// Weir's own variables. The last four belong to the command `weir`.
const OWN: [&str; 13] = [
    "WEIR_PEERS",
    "WEIR_PEERS_LISTEN",
    "WEIR_PEERS_SECRET",
    "WEIR_PEERS_TIMEOUT",
    "WEIR_PEERS_TLS_CACERT",
    "WEIR_PEERS_TLS_CERT",
    "WEIR_PEERS_TLS_KEY",
    "WEIR_MAX_KEYS",
    "WEIR_STOP_DELAY",
    "WEIR_ADDRESS",
    "WEIR_CA",
    "WEIR_CERTIFICATE",
    "WEIR_KEY",
];
/// Parts of the names that Kubernetes sets for each service, also for one called `weir-peers`.
const OF_KUBERNETES: [&str; 2] = ["_SERVICE_", "_PORT"];

/// The warning for a server that has an address for peers, but no peers.
pub(crate) const LISTEN_WITHOUT_PEERS: &str =
    "WEIR_PEERS_LISTEN has no effect without WEIR_PEERS: this server counts alone";

/// All that the environment says.
pub struct Environment {
    /// The settings of the server.
    pub settings: Settings,
    /// The settings of the log.
    pub logs: Logs,
    /// The names of the reference server's variables that are set, but have no effect.
    pub without_effect: Vec<String>,
    /// Warnings about Weir's own variables.
    pub warnings: Vec<String>,
}

/// The variables that `weir-gate` reads too. Its host file has its addresses and files.
#[derive(Clone)]
pub struct GateEnvironment {
    /// The answers of the rate limit service.
    pub options: Options,
    /// The certificates and ages of its connections.
    pub grpc: Grpc,
    /// The counters, and the other gates.
    pub counting: counting::Settings,
    /// The time from failing health checks to closing the ports.
    pub stop_delay: Duration,
    /// The settings of the log.
    pub logs: Logs,
    /// Warnings about misspelt variables.
    pub warnings: Vec<String>,
}

/// Reads the variables of `weir-gate`, given as names and values.
///
/// # Errors
///
/// The first variable that cannot be used.
pub fn gate_from_environment(
    variables: impl IntoIterator<Item = (String, String)>,
) -> Result<GateEnvironment> {
    let variables = &Variables(variables.into_iter().collect());
    Ok(GateEnvironment {
        options: options(variables)?,
        grpc: grpc(variables)?,
        counting: counting(variables)?,
        stop_delay: variables.duration("WEIR_STOP_DELAY", Duration::ZERO)?,
        logs: logs(variables, Level::INFO)?,
        warnings: misspelt(variables).collect(),
    })
}

/// Reads variables, given as names and values, and the certificates that they name.
///
/// # Errors
///
/// The first variable that cannot be used.
pub fn from_environment(
    variables: impl IntoIterator<Item = (String, String)>,
) -> Result<Environment> {
    let variables = &Variables(variables.into_iter().collect());
    let among = |beginnings: &'static [&str]| {
        let names = variables.names();
        names.filter(|name| beginnings.iter().any(|start| name.starts_with(start)))
    };
    let is_usual = |name: &&str| (*name, variables.text(name).unwrap_or_default()) == USUAL_MAPPER;
    if let Some(name) = among(&RENAMING).find(|name| !is_usual(name)) {
        return Err(VariableError(format!(
            "{name}: metrics cannot be renamed, and dashboards would be empty; remove the variable \
             and rename them in the collector"
        )));
    }
    let settings = Settings {
        options: options(variables)?,
        counting: counting(variables)?,
        source: source(variables)?,
        waits_for_limits: !variables.flag("FORCE_START_WITHOUT_INITIAL_CONFIG", false)?,
        grpc: grpc(variables)?,
        http: variables.address("", ANY_HOST, 8080)?,
        debug: variables.address("DEBUG_", "127.0.0.1", 6070)?,
        sink: sink(variables)?,
        stop_delay: variables.duration("WEIR_STOP_DELAY", seconds(1))?,
    };
    let is_alone = settings.counting.peers.is_empty() && settings.counting.listen.is_some();
    let unused = is_alone.then(|| LISTEN_WITHOUT_PEERS.to_owned());
    Ok(Environment {
        settings,
        logs: logs(variables, Level::WARN)?,
        warnings: misspelt(variables).chain(unused).collect(),
        without_effect: among(&WITHOUT_EFFECT)
            .chain(among(&RENAMING))
            .map(str::to_owned)
            .collect(),
    })
}

/// Returns a warning for each unknown variable that begins with `WEIR_`.
fn misspelt(variables: &Variables) -> impl Iterator<Item = String> {
    let unknown = variables.names().filter(|name| {
        name.to_ascii_uppercase().starts_with("WEIR_")
            && !OWN.contains(name)
            && !OF_KUBERNETES.iter().any(|part| name.contains(part))
    });
    unknown.map(|name| match closest(name, OWN) {
        Some(meant) => format!("unknown variable {name}; did you mean {meant}?"),
        None => format!("unknown variable {name}; it has no effect"),
    })
}

const fn seconds(number: u64) -> Duration {
    Duration::from_secs(number)
}

fn options(variables: &Variables) -> Result<Options> {
    let header = |name, default: &str| {
        let header = variables.parsed(name, "the name of a header", |text| {
            HeaderName::try_from(text).is_ok().then(|| text.to_owned())
        });
        Ok(header?.unwrap_or_else(|| default.to_owned()))
    };
    let headers = HeaderNames {
        limit: header("LIMIT_LIMIT_HEADER", "RateLimit-Limit")?,
        remaining: header("LIMIT_REMAINING_HEADER", "RateLimit-Remaining")?,
        reset: header("LIMIT_RESET_HEADER", "RateLimit-Reset")?,
    };
    let has_headers = variables.flag("LIMIT_RESPONSE_HEADERS_ENABLED", false)?;
    let stops = variables.flag("STOP_CACHE_KEY_INCREMENT_WHEN_OVERLIMIT", false)?;
    Ok(Options {
        shadow_mode: variables.flag("SHADOW_MODE", false)?,
        quota_mode: variables.flag("QUOTA_MODE", false)?,
        mode: if stops {
            Mode::StopWhenOver
        } else {
            Mode::CountAll
        },
        dynamic_metadata: variables.flag("RESPONSE_DYNAMIC_METADATA", false)?,
        headers: has_headers.then_some(headers),
        near_limit_ratio: variables.factor("NEAR_LIMIT_RATIO", 0.8)? as f32,
        needs_domain: variables.flag("HEALTHY_WITH_AT_LEAST_ONE_CONFIG_LOADED", false)?,
    })
}

fn counting(variables: &Variables) -> Result<counting::Settings> {
    let names = [
        "WEIR_PEERS_TLS_CACERT",
        "WEIR_PEERS_TLS_CERT",
        "WEIR_PEERS_TLS_KEY",
    ];
    let tls = all_or_none(variables, names)?;
    let max_keys = variables.count("WEIR_MAX_KEYS", 1)?;
    let defaults = counting::Settings::default();
    Ok(counting::Settings {
        peers: variables.list("WEIR_PEERS").map(str::to_owned).collect(),
        listen: variables.parsed("WEIR_PEERS_LISTEN", "IP:PORT", |text| text.parse().ok())?,
        tls: tls.map(|[ca, certificate, key]| PeerTlsFiles {
            ca,
            certificate,
            key,
        }),
        listener: None,
        fleet: None,
        directory: None,
        secret: variables.text("WEIR_PEERS_SECRET").map(str::to_owned),
        max_keys: max_keys.unwrap_or(defaults.max_keys),
        timeout: variables.interval("WEIR_PEERS_TIMEOUT", defaults.timeout)?,
    })
}

/// Returns the paths of variables that only work together.
fn all_or_none<const N: usize>(
    variables: &Variables,
    names: [&str; N],
) -> Result<Option<[PathBuf; N]>> {
    let Some(cause) = names.iter().find(|name| variables.text(name).is_some()) else {
        return Ok(None);
    };
    let paths = names.iter().map(|name| variables.required(name, cause));
    Ok(paths.collect::<Result<Vec<_>>>()?.try_into().ok())
}

/// Returns a name that a certificate must have.
fn certified_name(variables: &Variables, name: &str) -> Result<Option<String>> {
    variables.parsed(name, "a host name or an IP address", |text| {
        is_certifiable(text).then(|| text.to_owned())
    })
}

fn grpc(variables: &Variables) -> Result<Grpc> {
    // Zero means no bound, as in gRPC for Go.
    let bound = |name, default_seconds| {
        let time = Some(variables.duration(name, seconds(default_seconds))?);
        Ok(time.filter(|time| !time.is_zero()).unwrap_or(Duration::MAX))
    };
    let has_tls = variables.flag("GRPC_SERVER_USE_TLS", false)?;
    Ok(Grpc {
        address: variables.address("GRPC_", ANY_HOST, 8081)?,
        socket: variables.path("GRPC_UDS"),
        tls: has_tls.then(|| grpc_tls(variables)).transpose()?,
        max_age: bound("GRPC_MAX_CONNECTION_AGE", 24 * 3_600)?,
        grace: bound("GRPC_MAX_CONNECTION_AGE_GRACE", 3_600)?,
    })
}

fn grpc_tls(variables: &Variables) -> Result<NamedClients> {
    const CAUSE: &str = "GRPC_SERVER_USE_TLS=true";
    let files = NamedClientFiles {
        certificate: variables.required("GRPC_SERVER_TLS_CERT", CAUSE)?,
        key: variables.required("GRPC_SERVER_TLS_KEY", CAUSE)?,
        ca: variables.path("GRPC_CLIENT_TLS_CACERT"),
    };
    let name = certified_name(variables, "GRPC_CLIENT_TLS_SAN")?;
    if name.is_some() {
        variables.required("GRPC_CLIENT_TLS_CACERT", "GRPC_CLIENT_TLS_SAN")?;
    }
    NamedClients::load(files, name).map_err(|error| VariableError(format!("{CAUSE}: {error}")))
}

fn source(variables: &Variables) -> Result<Source> {
    let is_xds = variables.parsed("CONFIG_TYPE", "FILE or GRPC_XDS_SOTW", |text| match text {
        "FILE" => Some(false),
        "GRPC_XDS_SOTW" => Some(true),
        _ => None,
    })?;
    let merges_domains = variables.flag("MERGE_DOMAIN_CONFIG", false)?;
    if is_xds == Some(true) {
        return Ok(Source::Xds(Box::new(xds(variables, merges_domains)?)));
    }
    let root = PathBuf::from(variables.text_or("RUNTIME_ROOT", "/srv/runtime_data/current"));
    let middle = variables.text("RUNTIME_SUBDIRECTORY").unwrap_or_default();
    // Here an empty variable differs from an unset one.
    let last = variables.0.get("RUNTIME_APPDIRECTORY");
    let last = last.map_or("config", String::as_str);
    let mut path = root.clone();
    path.extend([middle, last].map(|part| part.trim_start_matches('/')));
    Ok(Source::Files {
        directory: Directory {
            path,
            ignores_dot_files: variables.flag("RUNTIME_IGNOREDOTFILES", false)?,
            merges_domains,
        },
        link: variables.flag("RUNTIME_WATCH_ROOT", true)?.then_some(root),
    })
}

fn xds(variables: &Variables, merges_domains: bool) -> Result<Xds> {
    let address = variables.host_and_port("CONFIG_GRPC_XDS_SERVER_URL", "localhost", 18_000)?;
    let has_tls = variables.flag("CONFIG_GRPC_XDS_SERVER_USE_TLS", false)?;
    let tls = has_tls.then(|| xds_tls(variables, &address.host));
    let most = variables.count("XDS_CLIENT_MAX_MSG_SIZE_IN_BYTES", 0)?;
    let most = most.filter(|most| *most != 0);
    let spread = variables.factor("XDS_CLIENT_BACKOFF_RANDOM_FACTOR", 0.5)?;
    let has_jitter = variables.flag("XDS_CLIENT_BACKOFF_JITTER", true)?;
    Ok(Xds {
        address,
        tls: tls.transpose()?,
        node: variables.text_or("CONFIG_GRPC_XDS_NODE_ID", "default"),
        metadata: variables.pairs("CONFIG_GRPC_XDS_NODE_METADATA", '=')?,
        headers: xds_headers(variables)?,
        max_message_bytes: most.unwrap_or(DEFAULT_MAX_MESSAGE_BYTES),
        merges_domains,
        connect_retry: variables
            .interval("CONFIG_GRPC_XDS_SERVER_CONNECT_RETRY_INTERVAL", seconds(3))?,
        backoff: Backoff {
            initial: variables.interval("XDS_CLIENT_BACKOFF_INITIAL_INTERVAL", seconds(10))?,
            max: variables.interval("XDS_CLIENT_BACKOFF_MAX_INTERVAL", seconds(60))?,
            spread: if has_jitter { spread.min(1.0) } else { 0.0 },
        },
    })
}

fn xds_tls(variables: &Variables, host: &str) -> Result<(NamedServers, String)> {
    let ca = variables.text_or("CONFIG_GRPC_XDS_SERVER_TLS_CACERT", SYSTEM_AUTHORITIES);
    let own = [
        "CONFIG_GRPC_XDS_CLIENT_TLS_CERT",
        "CONFIG_GRPC_XDS_CLIENT_TLS_KEY",
    ];
    let files = NamedServerFiles {
        ca: ca.into(),
        identity: all_or_none(variables, own)?.map(Into::into),
    };
    let name = certified_name(variables, "CONFIG_GRPC_XDS_SERVER_TLS_SAN")?;
    let servers = NamedServers::load_for_grpc(files)
        .map_err(|error| VariableError(format!("CONFIG_GRPC_XDS_SERVER_USE_TLS=true: {error}")))?;
    Ok((servers, name.unwrap_or_else(|| host.to_owned())))
}

fn xds_headers(variables: &Variables) -> Result<MetadataMap> {
    const NAME: &str = "CONFIG_GRPC_XDS_CLIENT_ADDITIONAL_HEADERS";
    let mut headers = HeaderMap::new();
    for (name, value) in variables.pairs(NAME, ':')? {
        let (Ok(name), Ok(mut value)) = (HeaderName::try_from(&name), HeaderValue::try_from(value))
        else {
            return Err(VariableError(format!(
                "{NAME}: `{name}` is not a valid header"
            )));
        };
        value.set_sensitive(true);
        headers.insert(name, value);
    }
    Ok(MetadataMap::from_headers(headers))
}

fn sink(variables: &Variables) -> Result<Option<Sink>> {
    let statsd = variables.flag("USE_STATSD", true)?;
    let datadog = variables.flag("USE_DOG_STATSD", false)?;
    let prometheus = variables.flag("USE_PROMETHEUS", false)?;
    if variables.flag("DISABLE_STATS", false)? {
        return Ok(None);
    }
    Ok(match (statsd, datadog, prometheus) {
        (false, false, false) => None,
        (true, false, false) | (false, true, false) => Some(Sink::Statsd(Statsd {
            address: variables.address("STATSD_", "localhost", 8125)?,
            is_datadog: datadog,
            tags: variables.pairs("EXTRA_TAGS", ':')?,
            interval: variables.interval("STATS_FLUSH_INTERVAL", seconds(10))?,
        })),
        (false, false, true) => {
            let path = variables.parsed("PROMETHEUS_PATH", "a path such as /metrics", |text| {
                text.starts_with('/').then(|| text.to_owned())
            })?;
            let unit = "PROMETHEUS_RESPONSE_TIME_AS_MILLISECONDS";
            Some(Sink::Prometheus {
                address: variables.host_and_port("PROMETHEUS_ADDR", ANY_HOST, 9090)?,
                path: path.unwrap_or_else(|| "/metrics".to_owned()),
                in_milliseconds: variables.flag(unit, false)?,
            })
        }
        _ => {
            return Err(VariableError(format!(
                "USE_STATSD={statsd}, USE_DOG_STATSD={datadog}, USE_PROMETHEUS={prometheus}: \
                 expected one metrics sink only; USE_STATSD is true by default"
            )));
        }
    })
}

fn logs(variables: &Variables, default: Level) -> Result<Logs> {
    let levels = "trace, debug, info, warn or error";
    let level = variables.parsed("LOG_LEVEL", levels, |text| {
        match text.to_ascii_lowercase().as_str() {
            "trace" => Some(Level::TRACE),
            "debug" => Some(Level::DEBUG),
            "info" => Some(Level::INFO),
            "warn" | "warning" => Some(Level::WARN),
            "error" | "fatal" | "panic" => Some(Level::ERROR),
            _ => None,
        }
    })?;
    let is_json = variables.parsed("LOG_FORMAT", "text or json", |text| {
        let is_json = text.eq_ignore_ascii_case("json");
        (is_json || text.eq_ignore_ascii_case("text")).then_some(is_json)
    })?;
    Ok(Logs {
        level: level.unwrap_or(default),
        is_json: is_json.unwrap_or(false),
    })
}
