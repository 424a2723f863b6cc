//! The environment variables of the reference server, and Weir's own.

use std::{path::PathBuf, time::Duration};

use http::{HeaderMap, HeaderName, HeaderValue};
use tonic::metadata::MetadataMap;
use tracing::Level;
use weir_model::file::closest;
use weir_tls::{NamedClientFiles, NamedClients, NamedServerFiles, NamedServers, is_certifiable};

use super::{
    counting_variables,
    files::directory::Directory,
    logs::Logs,
    metrics,
    options::{self, Options},
    settings::{ANY_HOST, Backoff, Grpc, Settings, Source, Xds},
    variables::{Result, VariableError, Variables},
};
use crate::counting;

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
/// The variables of the command `weir`.
const OF_COMMAND: [&str; 4] = ["WEIR_ADDRESS", "WEIR_CA", "WEIR_CERTIFICATE", "WEIR_KEY"];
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
    let variables = &Variables::new(variables);
    Ok(GateEnvironment {
        options: options::read(variables)?,
        grpc: grpc(variables)?,
        counting: counting_variables::read(variables)?,
        stop_delay: variables.duration("WEIR_STOP_DELAY", Duration::ZERO)?,
        logs: logs(variables, Level::INFO)?,
        warnings: warnings(variables),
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
    let variables = &Variables::new(variables);
    let among = |beginnings: &'static [&str]| {
        let names = variables.names();
        names.filter(|name| beginnings.iter().any(|start| name.starts_with(start)))
    };
    let settings = Settings {
        options: options::read(variables)?,
        counting: counting_variables::read(variables)?,
        source: source(variables)?,
        waits_for_limits: !variables.flag("FORCE_START_WITHOUT_INITIAL_CONFIG", false)?,
        grpc: grpc(variables)?,
        http: variables.address("", ANY_HOST, 8080)?,
        debug: variables.address("DEBUG_", "127.0.0.1", 6070)?,
        sink: metrics::settings::read(variables)?,
        stop_delay: variables.duration("WEIR_STOP_DELAY", seconds(1))?,
    };
    let is_alone = settings.counting.peers.is_empty() && settings.counting.listen.is_some();
    if is_alone {
        variables.warn(LISTEN_WITHOUT_PEERS);
    }
    Ok(Environment {
        settings,
        logs: logs(variables, Level::WARN)?,
        warnings: warnings(variables),
        without_effect: among(&WITHOUT_EFFECT).map(str::to_owned).collect(),
    })
}

/// Returns all warnings, with one for each unknown variable. Call it after all variables were read.
fn warnings(variables: &Variables) -> Vec<String> {
    let mut known = variables.known();
    known.extend(OF_COMMAND.map(str::to_owned));
    let unknown = variables.names().filter(|name| {
        name.to_ascii_uppercase().starts_with("WEIR_")
            && !known.contains(*name)
            && !OF_KUBERNETES.iter().any(|part| name.contains(part))
    });
    let unknown = unknown.map(
        |name| match closest(name, known.iter().map(String::as_str)) {
            Some(meant) => format!("unknown variable {name}; did you mean {meant}?"),
            None => format!("unknown variable {name}; it has no effect"),
        },
    );
    unknown.chain(variables.take_warnings()).collect()
}

const fn seconds(number: u64) -> Duration {
    Duration::from_secs(number)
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
    let last = variables.text_or_empty("RUNTIME_APPDIRECTORY");
    let last = last.unwrap_or("config");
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
        identity: variables.all_or_none(own)?.map(Into::into),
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
