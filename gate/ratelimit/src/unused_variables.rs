//! The variables that are set, but that nothing has read.

use weir_language::closest;

use crate::variables::Variables;

/// Beginnings of the names of variables that have no effect.
const WITHOUT_EFFECT: [&str; 9] = [
    "REDIS_",
    "MEMCACHE_",
    "BACKEND_TYPE",
    "CACHE_KEY_PREFIX",
    "EXPIRATION_JITTER_MAX_SECONDS",
    "LOCAL_CACHE_SIZE_IN_BYTES",
    "TRACING_",
    "OTEL_",
    // Envoy Gateway sets it, and the reference server does not read it either.
    "GRPC_SERVER_TLS_CA_CERT",
];
/// The variables of the command `weir`.
const OF_COMMAND: [&str; 4] = ["WEIR_ADDRESS", "WEIR_CA", "WEIR_CERTIFICATE", "WEIR_KEY"];
/// Beginnings of the names of variables that gRPC's libraries read. Hosts set them for other programs.
const OF_GRPC_LIBRARIES: [&str; 22] = [
    "GRPC_ABORT_ON_LEAKS",
    "GRPC_ARG_",
    "GRPC_BINARY_LOG_",
    "GRPC_CLIENT_CHANNEL_",
    "GRPC_DEFAULT_SSL_ROOTS_",
    "GRPC_DNS_RESOLVER",
    "GRPC_ENABLE_FORK_SUPPORT",
    "GRPC_ENFORCE_ALPN_",
    "GRPC_EXPERIMENT",
    "GRPC_GO_",
    "GRPC_JAVA_",
    "GRPC_NODE_",
    "GRPC_NOT_USE_SYSTEM_SSL_ROOTS",
    "GRPC_POLL_STRATEGY",
    "GRPC_PROXY",
    "GRPC_PYTHON_",
    "GRPC_SSL_CIPHER_SUITES",
    "GRPC_STACKTRACE_",
    "GRPC_SYSTEM_SSL_ROOTS_",
    "GRPC_TRACE",
    "GRPC_VERBOSITY",
    "GRPC_XDS_BOOTSTRAP",
];
/// The first word of Datadog's variables, most of which are meant for other programs.
const OF_DATADOG: &str = "DD";
/// The beginning of the variables of mogrifiers, whose names the user completes.
const OF_MOGRIFIERS: &str = "DOG_STATSD_";

/// Returns the names of the reference server's variables that are set, but that Weir does not need.
pub(crate) fn without_effect(variables: &Variables) -> Vec<String> {
    let names = unread(variables).filter(|name| is_without_effect(name));
    names.map(str::to_owned).collect()
}

/// Returns all warnings, with one for each unknown variable that has the first word of a known one.
/// Call it after all variables were read.
pub(crate) fn warnings(variables: &Variables) -> Vec<String> {
    let known = variables.known();
    let known = known.iter().map(String::as_str).chain(OF_COMMAND);
    let words = known
        .clone()
        .chain(WITHOUT_EFFECT)
        .chain([OF_MOGRIFIERS])
        .filter_map(first_word);
    let words: Vec<&str> = words.filter(|word| *word != OF_DATADOG).collect();
    let unknown = unread(variables).filter(|name| {
        first_word(&name.to_ascii_uppercase()).is_some_and(|word| words.contains(&word))
            && !OF_COMMAND.contains(name)
            && !is_without_effect(name)
            && !is_of_grpc_library(name)
    });
    let unknown = unknown.map(|name| match closest(name, known.clone()) {
        Some(meant) => format!("unknown variable {name}; did you mean {meant}?"),
        None => format!("unknown variable {name}; it has no effect"),
    });
    unknown.chain(variables.take_warnings()).collect()
}

fn unread(variables: &Variables) -> impl Iterator<Item = &str> {
    variables
        .unread()
        .filter_map(|(name, value)| (!is_of_service(name, value)).then_some(name))
}

/// Returns true for the variables that Kubernetes sets for each service, such as one named `redis`.
fn is_of_service(name: &str, value: &str) -> bool {
    let is_number = |rest: &str| rest.starts_with(|first: char| first.is_ascii_digit());
    name.ends_with("_SERVICE_HOST")
        || name.contains("_SERVICE_PORT")
        || name.split("_PORT_").skip(1).any(is_number)
        || (name.ends_with("_PORT") && value.contains("://"))
}

/// Returns true in any letter case, since `grpc_proxy` is written in lower case.
fn is_of_grpc_library(name: &str) -> bool {
    let name = name.to_ascii_uppercase();
    OF_GRPC_LIBRARIES
        .iter()
        .any(|start| name.starts_with(start))
}

fn is_without_effect(name: &str) -> bool {
    WITHOUT_EFFECT.iter().any(|start| name.starts_with(start))
}

fn first_word(name: &str) -> Option<&str> {
    Some(name.split_once('_')?.0)
}
