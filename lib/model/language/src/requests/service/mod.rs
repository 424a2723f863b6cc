//! The keys of one `[[service]]`.

mod endpoints;
mod health;
mod registry;

use std::time::Duration;

use weir_model::requests::{
    ListedEndpoint, Location, Scheme, Service, ServiceTls, Slots, Source, Sticky, Version,
};

use super::{amount, foreign::absent_feature, language::Scope, names::Entry, web};
use crate::{Diagnostic, Table, Value};

/// Maximum value of `idle`.
const LONGEST_IDLE: Duration = Duration::from_secs(3_600);
/// Maximum value of `slots.per_endpoint`.
const MAX_SLOTS: u64 = 1_000_000;
const DEFAULT_SLOT_WAIT: Duration = Duration::from_secs(60);
const LONGEST_SLOT_WAIT: Duration = Duration::from_secs(86_400);

pub(super) fn read(
    Entry { name, mut table }: Entry<'_>,
    scope: Scope,
    version: Version,
) -> Option<Service> {
    let source = source(
        &mut table,
        name.as_deref().unwrap_or_default(),
        scope,
        version,
    );
    let listed = match &source {
        Some(Source::Endpoints(listed)) => &listed[..],
        _ => &[],
    };
    let sticky = table.optional_as("sticky", |value| value.parsed(sticky));
    let tls = table.optional_as("tls", |value| tls(&value, listed));
    let health = table.optional_as("health", |value| health::read(&value, listed, version));
    let idle = table.optional_as("idle", |value| {
        amount::duration(&value, Duration::ZERO..=LONGEST_IDLE)
    });
    let throttle = table.optional_as("throttle", |value| {
        value.one_of(&[("adaptive", true), ("off", false)])
    });
    let slots = table.optional_as("slots", |value| slots(&value, throttle == Some(Some(true))));
    table.misplaced(&[
        ("per_endpoint", "the table \"slots\""),
        ("wait", "the table \"slots\""),
        ("timeout", "[[route]]"),
        ("priority", "[[route]]"),
        (
            "weight",
            "an element of \"endpoints\": { url = \"…\", weight = 9 }",
        ),
        ("ca_file", "the table \"tls\""),
    ]);
    table.finish_with(absent_feature);
    Some(Service {
        name: name?,
        source: source?,
        sticky: sticky?,
        tls: tls?.unwrap_or_default(),
        health: health?,
        idle: idle?.unwrap_or(Service::DEFAULT_IDLE),
        is_throttled: throttle?.unwrap_or(false),
        slots: slots?,
    })
}

fn slots(value: &Value<'_>, is_throttled: bool) -> Option<Slots> {
    if is_throttled {
        value.key_error(
            Diagnostic::new("a service has either `slots` or `throttle = \"adaptive\"`")
                .suggest("keep `slots` if you know how many requests an endpoint takes at once"),
        );
    }
    if value.is_number() || value.is_string() || value.is_list() {
        value.error(
            Diagnostic::new("\"slots\" is a table with the number for each endpoint")
                .suggest("write it like `slots = { per_endpoint = 1, wait = \"60s\" }`"),
        );
        return None;
    }
    let mut table = value.table()?;
    let per_endpoint = table.required("per_endpoint", "1");
    let per_endpoint = per_endpoint.and_then(|value| value.integer(1..=MAX_SLOTS));
    let wait = table.optional_as("wait", |value| {
        amount::duration(&value, Duration::ZERO..=LONGEST_SLOT_WAIT)
    });
    table.finish();
    Some(Slots {
        per_endpoint: per_endpoint?.try_into().ok()?,
        wait: wait?.unwrap_or(DEFAULT_SLOT_WAIT),
    })
}

fn source(table: &mut Table<'_>, name: &str, scope: Scope, version: Version) -> Option<Source> {
    match (table.optional("endpoints"), table.optional("registry")) {
        (Some(list), None) => endpoints::read(&list, version).map(Source::Endpoints),
        (None, Some(value)) => {
            if scope != Scope::Fleet {
                value.key_error(
                    Diagnostic::new(format!("service \"{name}\" needs a fleet for \"registry\""))
                        .suggest("list \"endpoints\" instead"),
                );
            }
            registry::read(value.table()?).map(Source::Registry)
        }
        _ => {
            table.error(Diagnostic::new(
                "a service needs exactly one of \"endpoints\" and \"registry\"",
            ));
            None
        }
    }
}

fn sticky(text: &str) -> Result<Sticky, Diagnostic> {
    let (kind, name) = text.split_once(':').unwrap_or((text, ""));
    let name = name.trim();
    match (kind.trim().to_ascii_lowercase().as_str(), name.is_empty()) {
        ("address", true) => Ok(Sticky::Address),
        ("customer", true) => Ok(Sticky::Customer),
        ("header", false) => web::header_name(name).map(Sticky::Header),
        ("cookie", false) if web::is_token(web::bounded(name)?) => {
            Ok(Sticky::Cookie(name.to_string()))
        }
        _ => Err(web::is_not(text, "a value that identifies a client")
            .suggest("write \"address\", \"customer\", \"header:NAME\" or \"cookie:NAME\"")),
    }
}

/// Reads `tls`. `listed` is empty if the endpoints are not known.
fn tls(value: &Value<'_>, listed: &[ListedEndpoint]) -> Option<ServiceTls> {
    if !listed.is_empty() && !has_scheme(listed, Scheme::Https) {
        value.key_error(
            Diagnostic::new("\"tls\" does not turn TLS on, and no endpoint uses it")
                .suggest("write the endpoints with https://"),
        );
    }
    let mut table = value.table()?;
    let name = table.optional_as("name", |value| value.parsed(server_name));
    let ca_file = table.optional_as("ca_file", |value| value.parsed(ca_file));
    table.finish_with(absent_feature);
    Some(ServiceTls {
        name: name?,
        ca_file: ca_file?,
    })
}

fn server_name(text: &str) -> Result<String, Diagnostic> {
    match web::authority(web::bounded(text)?)? {
        (host, None) => Ok(host),
        (host, Some(_)) => Err(Diagnostic::new("the name in a certificate has no port")
            .suggest(format!("write \"{host}\""))),
    }
}

fn ca_file(text: &str) -> Result<String, Diagnostic> {
    web::absolute_path(
        text,
        "write it like \"/etc/weir/app.pem\": each host reads its own copy",
    )
}

fn has_scheme(listed: &[ListedEndpoint], scheme: Scheme) -> bool {
    let mut locations = listed.iter().map(|endpoint| &endpoint.location);
    locations
        .any(|location| matches!(location, Location::Network(server) if server.scheme == scheme))
}

fn name_or_empty(text: &str) -> Result<String, Diagnostic> {
    match text {
        "" => Ok(String::new()),
        text => web::bounded(text).map(str::to_string),
    }
}
