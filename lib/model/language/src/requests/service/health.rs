//! The key `health` of a service.

use weir_model::requests::{HealthCheck, ListedEndpoint, Probe, Scheme, Version};

use super::{has_scheme, name_or_empty};
use crate::{Diagnostic, Value, requests::web};

/// Reads a path or a table. `listed` is empty if the endpoints are not known.
pub(super) fn read(
    value: &Value<'_>,
    listed: &[ListedEndpoint],
    version: Version,
) -> Option<HealthCheck> {
    if value.is_string() {
        let probe = path(value)?;
        if listed.len() == 1 && !version.defaults().serves_when_all_checks_fail {
            value.warning(
                Diagnostic::new("the check has the endpoint's address as its Host, and if the only endpoint refuses that, every request gets 503")
                    .suggest("write `health = { path = \"…\", host = \"…\" }`, or `version = 2`"),
            );
        }
        return Some(HealthCheck { probe, host: None });
    }
    let mut table = value.table()?;
    let probe = match (table.optional("path"), table.optional("grpc")) {
        (Some(value), None) => path(&value),
        (None, Some(value)) => grpc(&value, listed),
        _ => {
            table.error(
                Diagnostic::new("\"health\" needs exactly one of \"path\" and \"grpc\"")
                    .suggest("write { path = \"/healthz\" } or { grpc = \"\" }"),
            );
            None
        }
    };
    let host = table.optional_as("host", |value| value.parsed(host));
    table.misplaced(&[(
        "interval",
        "the gate file, as `check_interval` in [timeouts]",
    )]);
    table.finish();
    Some(HealthCheck {
        probe: probe?,
        host: host?,
    })
}

fn path(value: &Value<'_>) -> Option<Probe> {
    let path = value.parsed(web::request_target)?;
    if path == Probe::GRPC_PATH {
        value.warning(
            Diagnostic::new("a path is checked with GET, which servers of gRPC refuse")
                .suggest("write `health = { grpc = \"\" }`"),
        );
    }
    Some(Probe::Path(path))
}

fn grpc(value: &Value<'_>, listed: &[ListedEndpoint]) -> Option<Probe> {
    value.parsed(|text| {
        if has_scheme(listed, Scheme::Http) {
            return Err(
                Diagnostic::new("gRPC needs HTTP/2, and http:// stands for HTTP/1.1")
                    .suggest("write the endpoints with h2c://"),
            );
        }
        if text.starts_with('/') {
            return Err(web::is_not(text, "the name of a gRPC service")
                .suggest("write it like \"shop.Orders\", or \"\" for the whole server"));
        }
        name_or_empty(text).map(Probe::Grpc)
    })
}

fn host(text: &str) -> Result<String, Diagnostic> {
    let text = web::bounded(text)?;
    web::authority(text)?;
    Ok(text.to_ascii_lowercase())
}
