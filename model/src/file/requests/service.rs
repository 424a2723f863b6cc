//! The keys of one `[[service]]`.

use std::{
    format,
    string::{String, ToString},
};

use super::{
    language::{MAX_LONG_LIST, Scope},
    names::Entry,
    web,
};
use crate::{
    file::{Diagnostic, Table, network},
    requests::{Endpoint, Registry, RegistryFormat, Scheme, Service, Source, Version},
};

pub(super) fn read(
    Entry { name, mut table }: Entry<'_>,
    scope: Scope,
    _version: Version,
) -> Option<Service> {
    let source = match (table.optional("endpoints"), table.optional("registry")) {
        (Some(endpoints), None) => endpoints
            .not_empty("list URLs like \"http://192.0.2.7:8080\"")
            .and_then(|list| list.each(MAX_LONG_LIST, |url| url.parsed(endpoint)))
            .map(Source::Endpoints),
        (None, Some(registry)) => {
            if scope != Scope::Fleet {
                let name = name.as_deref().unwrap_or_default();
                registry.key_error(
                    Diagnostic::new(format!("service \"{name}\" needs a fleet for \"registry\""))
                        .suggest("list \"endpoints\" instead"),
                );
            }
            registry
                .table()
                .and_then(read_registry)
                .map(Source::Registry)
        }
        _ => {
            table.error(Diagnostic::new(
                "a service has one of \"endpoints\" and \"registry\"",
            ));
            None
        }
    };
    let health = table.optional_as("health", |value| value.parsed(web::request_target));
    let throttle = table.optional_as("throttle", |value| {
        value.one_of(&[("adaptive", true), ("off", false)])
    });
    table.misplaced(&[("timeout", "[[route]]"), ("priority", "[[route]]")]);
    table.finish();
    Some(Service {
        name: name?,
        source: source?,
        health: health?,
        is_throttled: throttle?.unwrap_or(false),
    })
}

fn read_registry(mut table: Table<'_>) -> Option<Registry> {
    let path = table.required("path", "\"/services/orders\"");
    let path = path.and_then(|value| value.parsed(znode));
    let format = table.optional_as("format", |value| {
        value.one_of(&[RegistryFormat::Curator, RegistryFormat::Dubbo].map(|one| (one.name(), one)))
    });
    let scheme = table.optional_as("scheme", |value| {
        value.one_of(&[Scheme::Http, Scheme::Https, Scheme::H2c].map(|one| (one.name(), one)))
    });
    let within = table.optional("within");
    let within = within.filter(|value| !value.is_list() || value.length() > 0);
    if within.is_none() {
        table.error(Diagnostic::new(
            "a registry needs \"within\": the prefixes that endpoints may lie in",
        ));
    }
    table.finish();
    let within = within?.each(MAX_LONG_LIST, |value| value.parsed(network::prefix));
    Some(Registry {
        path: path?,
        format: format?.unwrap_or(RegistryFormat::Curator),
        within: within?,
        scheme: scheme?.unwrap_or(Scheme::Http),
    })
}

fn znode(text: &str) -> Result<String, Diagnostic> {
    let path = web::bounded(text)?.trim_end_matches('/');
    // ZooKeeper refuses private and special characters, and all beyond 16 bits.
    let is_name = |name: &str| {
        !matches!(name, "" | "." | "..") && name.chars().all(|letter| letter < '\u{d7ff}')
    };
    match path.strip_prefix('/') {
        Some(names) if names.split('/').all(is_name) => Ok(path.to_string()),
        _ => Err(web::is_not(text, "a directory in ZooKeeper")
            .suggest("write it like \"/services/orders\"")),
    }
}

/// Parses a URL without a path.
fn endpoint(text: &str) -> Result<Endpoint, Diagnostic> {
    match web::url(text)? {
        (endpoint, "" | "/") => Ok(endpoint),
        (_, path) => {
            let server = text.trim().strip_suffix(path).unwrap_or(text);
            Err(Diagnostic::new("this URL must not have a path")
                .suggest(format!("write \"{server}\"")))
        }
    }
}
