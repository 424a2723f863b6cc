//! The variables of the source of the limits: files or an xDS server.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    time::Duration,
};

use http::{HeaderMap, HeaderName, HeaderValue};
use tonic::metadata::MetadataMap;
use weir_tls::{NamedServerFiles, NamedServers};

use crate::{
    address::XdsAddress,
    files::Directory,
    forms,
    settings::{RetryPauses, Source, Xds},
    variables::{Result, VariableError, Variables},
};

/// The authorities of Debian, for an xDS server whose authority is not given.
const SYSTEM_AUTHORITIES: &str = "/etc/ssl/certs/ca-certificates.crt";
/// The default of gRPC.
const DEFAULT_MAX_MESSAGE_BYTES: usize = 4 << 20;

pub(crate) fn read(variables: &Variables) -> Result<Source> {
    let is_xds = variables.parsed("CONFIG_TYPE", "FILE or GRPC_XDS_SOTW", |text| match text {
        "FILE" => Some(false),
        "GRPC_XDS_SOTW" => Some(true),
        _ => None,
    })?;
    let merges_domains = variables.flag("MERGE_DOMAIN_CONFIG", false)?;
    let files = files(variables, merges_domains);
    match variables.when(is_xds == Some(true), |variables| {
        xds(variables, merges_domains)
    })? {
        Some(xds) => Ok(Source::Xds(Box::new(xds))),
        None => files,
    }
}

fn files(variables: &Variables, merges_domains: bool) -> Result<Source> {
    let root = variables.text_or("RUNTIME_ROOT", "/srv/runtime_data/current");
    // A slash at the end would hide that the root is a link.
    let root: PathBuf = Path::new(&root).components().collect();
    let middle = variables.text("RUNTIME_SUBDIRECTORY").unwrap_or_default();
    // Here an empty variable differs from an unset one.
    let last = variables.text_or_empty("RUNTIME_APPDIRECTORY");
    let last = last.unwrap_or("config");
    let mut path = root.clone();
    path.extend([middle, last].map(|part| part.trim_start_matches('/')));
    let watches_root = variables.flag("RUNTIME_WATCH_ROOT", true)?;
    let is_name = Path::new(last).file_name().is_some_and(|name| name == last);
    // Without a subdirectory the reference server reads nothing, so other files may be beside the limits.
    let includes_siblings = watches_root && is_name && !(middle.is_empty() && path.is_dir());
    Ok(Source::Files {
        directory: Directory {
            path,
            includes_siblings,
            skips_unreadable: true,
            ignores_dot_files: variables.flag("RUNTIME_IGNOREDOTFILES", false)?,
            merges_domains,
        },
        link: watches_root.then_some(root),
    })
}

fn xds(variables: &Variables, merges_domains: bool) -> Result<Xds> {
    let address = variables.parsed(
        "CONFIG_GRPC_XDS_SERVER_URL",
        "HOST:PORT or unix:PATH",
        forms::target,
    )?;
    let address = address.unwrap_or_else(|| XdsAddress::Tcp(forms::address("localhost", 18_000)));
    let pause = |name, seconds| {
        variables.any_duration(name, Duration::from_secs(seconds), Variables::interval)
    };
    let has_tls = variables.flag("CONFIG_GRPC_XDS_SERVER_USE_TLS", false)?;
    let tls = variables.when(has_tls, xds_tls_files)?;
    let tls = tls.map(|(files, name)| xds_tls(files, name, &address));
    let most = variables.count("XDS_CLIENT_MAX_MSG_SIZE_IN_BYTES", 0);
    let most = variables.or_warn(most, "using the default").flatten();
    let most = most.filter(|most| *most != 0);
    let spread = variables.factor("XDS_CLIENT_BACKOFF_RANDOM_FACTOR", 0.5)?;
    let has_jitter = variables.flag("XDS_CLIENT_BACKOFF_JITTER", true)?;
    Ok(Xds {
        address,
        tls: tls.transpose()?,
        node: variables.text_or("CONFIG_GRPC_XDS_NODE_ID", "default"),
        metadata: node_metadata(variables),
        headers: xds_headers(variables)?,
        max_message_bytes: most.unwrap_or(DEFAULT_MAX_MESSAGE_BYTES),
        merges_domains,
        connect_retry: pause("CONFIG_GRPC_XDS_SERVER_CONNECT_RETRY_INTERVAL", 3)?,
        backoff: RetryPauses {
            initial: pause("XDS_CLIENT_BACKOFF_INITIAL_INTERVAL", 10)?,
            max: pause("XDS_CLIENT_BACKOFF_MAX_INTERVAL", 60)?,
            spread: if has_jitter { spread.min(1.0) } else { 0.0 },
        },
    })
}

/// Returns the entries of the form `NAME=VALUE`. The reference server sends no others either.
fn node_metadata(variables: &Variables) -> BTreeMap<String, String> {
    const NAME: &str = "CONFIG_GRPC_XDS_NODE_METADATA";
    let mut metadata = BTreeMap::new();
    for (entry, number) in variables.list(NAME).zip(1..) {
        if let Some((key, value)) = entry.split_once('=') {
            metadata.insert(key.trim().to_owned(), value.trim().to_owned());
        } else {
            variables.warn(format!(
                "{NAME}: entry {number} is not sent; write NAME=VALUE"
            ));
        }
    }
    metadata
}

/// Returns the files for TLS, and the name that the server's certificate must have if one is given.
fn xds_tls_files(variables: &Variables) -> Result<(NamedServerFiles, Option<String>)> {
    let ca = variables.text_or("CONFIG_GRPC_XDS_SERVER_TLS_CACERT", SYSTEM_AUTHORITIES);
    let own = [
        "CONFIG_GRPC_XDS_CLIENT_TLS_CERT",
        "CONFIG_GRPC_XDS_CLIENT_TLS_KEY",
    ];
    let own = variables.or_warn(
        variables.all_or_none(own),
        "connecting without a certificate",
    );
    let files = NamedServerFiles {
        ca: ca.into(),
        identity: own.flatten().map(Into::into),
    };
    let name = variables.certified_name("CONFIG_GRPC_XDS_SERVER_TLS_SAN")?;
    Ok((files, name))
}

fn xds_tls(
    files: NamedServerFiles,
    name: Option<String>,
    address: &XdsAddress,
) -> Result<(NamedServers, String)> {
    let host = match address {
        XdsAddress::Tcp(address) => &address.host,
        XdsAddress::Unix(_) => "localhost",
    };
    let servers = NamedServers::load_for_grpc(files)
        .map_err(|error| VariableError(format!("CONFIG_GRPC_XDS_SERVER_USE_TLS=true: {error}")))?;
    Ok((
        servers.announced_as("xds"),
        name.unwrap_or_else(|| host.to_owned()),
    ))
}

fn xds_headers(variables: &Variables) -> Result<MetadataMap> {
    const NAME: &str = "CONFIG_GRPC_XDS_CLIENT_ADDITIONAL_HEADERS";
    let mut headers = HeaderMap::new();
    for (name, value) in variables.pairs(NAME, ':')? {
        let value = HeaderValue::from_bytes(value.as_bytes());
        let (Ok(name), Ok(mut value)) = (HeaderName::try_from(&name), value) else {
            return Err(VariableError(format!(
                "{NAME}: `{name}` is not a valid header"
            )));
        };
        value.set_sensitive(true);
        headers.insert(name, value);
    }
    Ok(MetadataMap::from_headers(headers))
}
