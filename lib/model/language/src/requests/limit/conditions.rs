//! The keys `only` and `except`.

use std::collections::BTreeSet;

use weir_model::requests::{Conditions, Version};

use super::body;
use crate::{
    Diagnostic, Severity, Value,
    requests::{
        headers,
        language::{MAX_LIST, MAX_LONG_LIST, MAX_ROUTES},
        names::Names,
        route, web,
    },
};

pub(super) const REMOVE_KEY: &str = "an empty list never holds, so fill it or remove the key";

pub(super) fn read(
    value: &Value<'_>,
    route_names: &Names<'_>,
    version: Version,
) -> Option<Conditions> {
    let key = value.key();
    let example = format!(
        "write it like `{key} = {{ from = [\"192.0.2.0/24\"] }}`; other keys are `routes`, `methods`, `headers` and `body`"
    );
    if value.is_list() || value.is_string() || value.entries(MAX_LIST)?.is_empty() {
        value.error(
            Diagnostic::new(format!("\"{key}\" is a table with at least one condition"))
                .suggest(example),
        );
        return None;
    }
    let mut table = value.table()?;
    let from = table.optional_as("from", |value| {
        value.not_empty(REMOVE_KEY)?.each(MAX_LONG_LIST, |network| {
            network.parsed(route::client_prefix)
        })
    });
    let routes = table.optional_as("routes", |value| {
        routes(value.not_empty(REMOVE_KEY)?, route_names)
    });
    let methods = table.optional_as("methods", |value| {
        route::methods(value.not_empty(REMOVE_KEY)?)
    });
    let headers = table.optional_as("headers", |value| header_conditions(&value, version));
    let body = table.optional_as("body", |value| body::conditions(&value));
    table.misplaced(&["path", "host"].map(|key| (key, "a [[route]], which `routes` names here")));
    table.misplaced(&[("status", "`count`")]);
    table.finish();
    Some(Conditions {
        from: from?.unwrap_or_default(),
        routes: routes?.unwrap_or_default(),
        methods: methods?.unwrap_or_default(),
        headers: headers?.unwrap_or_default(),
        body: body?.unwrap_or_default(),
    })
}

/// Reads the names of routes. Unknown ones are reported and left out.
pub(super) fn routes(value: &Value<'_>, route_names: &Names<'_>) -> Option<BTreeSet<String>> {
    let known = value
        .list(MAX_ROUTES)?
        .into_iter()
        .filter(|name| route_names.find(name).is_some());
    known
        .map(|name| name.string().map(ToString::to_string))
        .collect()
}

fn header_conditions(value: &Value<'_>, version: Version) -> Option<Vec<(String, Vec<String>)>> {
    let entries = if value.is_list() || value.is_string() {
        Vec::new()
    } else {
        value.entries(MAX_LIST)?
    };
    if entries.is_empty() {
        value.error(
            Diagnostic::new("\"headers\" is a table with texts for at least one header")
                .suggest("write it like `headers = { user-agent = [\"bot\"] }`"),
        );
        return None;
    }
    let conditions = entries.iter().map(|(name, texts)| {
        let name = readable_header(name, version).map_err(|error| texts.error(error));
        name.iter()
            .for_each(|name| note_trusted_header(name, texts));
        let texts = texts
            .not_empty(REMOVE_KEY)?
            .each(MAX_LONG_LIST, searched_text);
        name.ok().zip(texts)
    });
    // All are read first, so that each error is reported.
    Vec::from_iter(conditions).into_iter().collect()
}

fn searched_text(value: &Value<'_>) -> Option<String> {
    // Blanks at the ends are a part of the text.
    let text = value.parsed(|text| web::bounded(text).and(Ok(text)))?;
    let has_wildcard = text.contains('*') && !text.contains("/*");
    let is_list = text.contains(',')
        && text
            .split(',')
            .all(|word| !word.trim().contains([' ', '/']));
    if has_wildcard
        || is_list
        || text.starts_with(['^', '~'])
        || text.ends_with('$')
        || text.contains(['|', '\\'])
    {
        value.warning(
            Diagnostic::new("this is a plain text and no pattern, so the header must contain these very characters")
                .suggest("write a list of texts, like [\"bot\", \"spider\"]"),
        );
    }
    Some(text.to_lowercase())
}

/// Points out a header that reaches the limits only if the gate files list it.
pub(super) fn note_trusted_header(name: &str, place: &Value<'_>) {
    if name.starts_with(headers::FORWARDED_PREFIX) {
        place.remark(
            Severity::Note,
            Diagnostic::new(format!(
                "\"{name}\" reaches this limit only from a trusted proxy"
            ))
            .suggest(format!(
                "make sure that each gate file has `trusted_headers = [\"{name}\"]` in [client]"
            )),
        );
    }
}

/// Parses the name of a header that still has the client's value when limits apply.
pub(super) fn readable_header(text: &str, version: Version) -> Result<String, Diagnostic> {
    let name = web::header_name(text)?;
    let with_dashes = name.replace('_', "-");
    let advice = match with_dashes.as_str() {
        "host" | "x-forwarded-host" => {
            "write `per = [\"host\"]`, or name routes that have a `host`"
        }
        "forwarded" | "x-forwarded-for" | "x-real-ip" => {
            "write `per = [\"address\"]` or `from`, and list your proxies in `trusted_proxies` of the gate file"
        }
        other if headers::is_always_replaced(other) => "use another header, or a route of its own",
        other if other != name && headers::is_replaced(other) => "write \"-\" for \"_\"",
        other if other != name && !version.defaults().passes_underscores => {
            "write \"-\" for \"_\", or `version = 2`"
        }
        _ => return Ok(name),
    };
    Err(Diagnostic::new(format!(
        "limits cannot read \"{name}\", since the gate removes or replaces it"
    ))
    .suggest(advice))
}
