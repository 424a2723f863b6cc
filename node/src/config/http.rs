//! `[http]`: access to metrics, health and the console from other hosts.

use std::{net::SocketAddr, path::PathBuf};

use weir_language::{Diagnostic, Table, Value};
use weir_tls::TlsFiles;

use super::{address::socket_address, overrides::Overrides, path::absolute_path};

/// `[http]`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HttpSettings {
    /// The address on which the daemon listens.
    pub listen: SocketAddr,
    /// Certificate and key; `None` for plain text. Clients need no certificate.
    pub tls: Option<TlsFiles>,
    /// The file whose first line is the access token that clients have to send.
    pub token_file: Option<PathBuf>,
    /// True if `/metrics` needs no access token.
    pub has_public_metrics: bool,
}

/// Reads `[http]`; `Some(None)` if the daemon does not serve HTTP.
pub(super) fn read(root: &mut Table<'_>, overrides: &Overrides) -> Option<Option<HttpSettings>> {
    let mut table = root.table_or_empty("http")?;
    let place = table.optional("listen");
    let in_file = match &place {
        Some(value) => value.clone().parsed(socket_address).map(Some),
        None => Some(None),
    };
    let tls = table.optional_as("tls", server);
    let token_file = table.optional_as("token_file", absolute_path);
    let [insecure, public_metrics] = ["insecure", "public_metrics"].map(|key| {
        table
            .optional(key)
            .map_or(Some(false), |value| value.boolean())
    });
    table.finish();
    let listen = match overrides.http_listen {
        Some(listen) => Some(listen),
        None => in_file?,
    };
    let (tls, token_file, insecure) = (tls?, token_file?, insecure?);
    let has_public_metrics = public_metrics?;
    let Some(listen) = listen else {
        return Some(None);
    };
    let is_protected = tls.is_some() && token_file.is_some();
    if !listen.ip().is_loopback() && !is_protected && !insecure {
        let diagnostic = Diagnostic::new(format!(
            "[http] listens on {listen}, which other hosts can reach, without `tls` and `token_file`"
        ))
        .suggest(
            "add both, or listen on 127.0.0.1, or write `insecure = true` on an isolated network",
        );
        match place {
            Some(value) if overrides.http_listen.is_none() => value.error(diagnostic),
            _ => root.error(diagnostic),
        }
        return None;
    }
    Some(Some(HttpSettings {
        listen,
        tls,
        token_file,
        has_public_metrics,
    }))
}

/// Reads `[http] tls`: clients show no certificate.
fn server(value: Value<'_>) -> Option<TlsFiles> {
    let mut table = value.table()?;
    let certificate = table.required("certificate_file", "\"/etc/weir/http.pem\"");
    let certificate = certificate.and_then(absolute_path);
    let key = table.required("key_file", "\"/etc/weir/http.key\"");
    let key = key.and_then(absolute_path);
    table.finish();
    Some(TlsFiles {
        ca: None,
        certificate: certificate?,
        key: key?,
    })
}
