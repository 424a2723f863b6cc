//! The table `registry` of a service.

use weir_model::requests::{Registry, RegistryFormat, Scheme};

use super::name_or_empty;
use crate::{
    Diagnostic, Table, Value, network,
    requests::{language::MAX_LONG_LIST, web},
};

pub(super) fn read(mut table: Table<'_>) -> Option<Registry> {
    let path = table.required("path", "\"/services/orders\"");
    let path = path.and_then(|value| value.parsed(znode));
    let format = table.optional_as("format", |value| {
        value.one_of(&[RegistryFormat::Curator, RegistryFormat::Dubbo].map(|one| (one.name(), one)))
    });
    let format = format.map(|format| format.unwrap_or(RegistryFormat::Curator));
    let version = table.optional_as("version", |value| selector(&value, format?));
    let group = table.optional_as("group", |value| selector(&value, format?));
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
        format: format?,
        within: within?,
        scheme: scheme?.unwrap_or(Scheme::Http),
        version: version?,
        group: group?,
    })
}

/// Reads `version` or `group`.
fn selector(value: &Value<'_>, format: RegistryFormat) -> Option<String> {
    let key = value.key();
    value.parsed(|text| {
        if format != RegistryFormat::Dubbo {
            return Err(Diagnostic::new(format!(
                "only Dubbo's registrations by interface have a {key}"
            ))
            .suggest(
                "write `format = \"dubbo\"` and the interface's directory, or remove the key",
            ));
        }
        if text.trim() != "*" && text.contains([',', '*']) {
            return Err(
                web::is_not(text, &format!("one {key}")).suggest("write one, or \"*\" for all")
            );
        }
        name_or_empty(text)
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
