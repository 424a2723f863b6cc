//! The keys `request_headers` and `cors`.

use core::time::Duration;
use std::{
    format,
    string::{String, ToString},
    vec::Vec,
};

use super::{
    amount, foreign,
    language::{APPLICATIONS_LEVEL, MAX_LIST},
    web,
};
use crate::{
    file::{Diagnostic, Value},
    requests::{Cors, HeaderPart, RequestHeaders, Version},
};

/// Headers that describe a connection or the length of a message.
const FRAMING: [&str; 8] = [
    "connection",
    "content-length",
    "keep-alive",
    "proxy-connection",
    "te",
    "trailer",
    "transfer-encoding",
    "upgrade",
];
/// Further headers that the gate removes, replaces or routes by.
const REPLACED: [&str; 7] = [
    "expect",
    "forwarded",
    "host",
    "http2-settings",
    "proxy",
    "proxy-authorization",
    "x-real-ip",
];
const DEFAULT_MAX_AGE: Duration = Duration::from_secs(600);
/// No browser keeps a preflight longer.
const LONGEST_MAX_AGE: Duration = Duration::from_secs(86_400);

pub(super) fn request_headers(value: &Value<'_>, version: Version) -> Option<RequestHeaders> {
    let mut table = value.table()?;
    let set = table.optional_as("set", |value| headers_to_set(&value, version));
    let remove = table.optional_as("remove", |value| {
        value.each(MAX_LIST, |name| name.parsed(changeable))
    });
    table.finish();
    Some(RequestHeaders {
        set: set?.unwrap_or_default(),
        remove: remove?.unwrap_or_default(),
    })
}

fn headers_to_set(value: &Value<'_>, version: Version) -> Option<Vec<(String, Vec<HeaderPart>)>> {
    let mut set: Vec<(String, Vec<HeaderPart>)> = Vec::new();
    for (name, value) in value.entries(MAX_LIST)? {
        let header = value.parsed(|text| {
            let name = changeable(name)?;
            if set.iter().any(|(other, _)| *other == name) {
                return Err(Diagnostic::new(format!(
                    "the header \"{name}\" is set twice"
                )));
            }
            let parts = if version.defaults().refuses_misleading_text {
                template(&text.replace("$$", "$"))?
            } else {
                template(text)?
            };
            foreign::report(&value, version, foreign::in_header);
            Ok((name, parts))
        });
        set.extend(header);
    }
    Some(set)
}

/// Returns true if the gate uses a client's header itself, before authentication.
pub(super) fn is_replaced(name: &str) -> bool {
    FRAMING.contains(&name) || REPLACED.contains(&name) || name.starts_with("x-forwarded-")
}

fn changeable(text: &str) -> Result<String, Diagnostic> {
    let name = web::header_name(text)?;
    if FRAMING.contains(&name.as_str()) {
        return Err(Diagnostic::new(format!(
            "only the gate itself changes \"{name}\""
        )));
    }
    Ok(name)
}

/// Parses a value with placeholders. Braces around anything but a word are text, as in JSON.
fn template(text: &str) -> Result<Vec<HeaderPart>, Diagnostic> {
    let text = web::bounded(text)?;
    if !text.is_ascii() {
        return Err(web::is_not(
            text,
            "ASCII, as the value of a header has to be",
        ));
    }
    let mut parts = Vec::new();
    let mut start = 0;
    for (open, _) in text.match_indices('{') {
        let Some((word, _)) = text[open + 1..].split_once('}') else {
            break;
        };
        let is_letter = |byte: u8| byte.is_ascii_alphanumeric() || b"_. ".contains(&byte);
        let part = match word.trim().to_ascii_lowercase().as_str() {
            "customer" => HeaderPart::Customer,
            "auth" => HeaderPart::Auth,
            "plan" => HeaderPart::Plan,
            _ if word.is_empty() || !word.bytes().all(is_letter) => continue,
            _ => {
                return Err(
                    Diagnostic::new(format!("unknown placeholder \"{{{word}}}\""))
                        .suggest("known are {customer}, {auth} and {plan}"),
                );
            }
        };
        parts.extend([HeaderPart::Text(text[start..open].to_string()), part]);
        start = open + word.len() + 2;
    }
    parts.push(HeaderPart::Text(text[start..].to_string()));
    parts.retain(|part| !matches!(part, HeaderPart::Text(text) if text.is_empty()));
    Ok(parts)
}

/// Reads `cors`. `false` is the way to have none in spite of `[defaults]`.
pub(super) fn cors(value: &Value<'_>) -> Option<Option<Cors>> {
    if value.written() == "false" {
        return Some(None);
    }
    let mut table = value.table()?;
    let origins = table.required("origins", "[\"https://shop.example.net\"]");
    let origins = origins.and_then(|value| {
        let value = value.not_empty("list origins, or write \"*\" for all")?;
        all_or_each(value, |text| {
            let origin = web::origin(text)?;
            if web::url(text).is_err() {
                value.needs(APPLICATIONS_LEVEL, "an origin with a scheme of its own");
            }
            Ok(origin)
        })
    });
    let headers = table.optional_as("headers", |value| all_or_each(&value, web::header_name));
    let expose_headers = table.optional_as("expose_headers", |value| {
        value.each(MAX_LIST, |name| name.parsed(web::header_name))
    });
    let credentials = table.optional_as("credentials", |value| {
        let is_allowed = value.boolean()?;
        if is_allowed && origins == Some(None) {
            value.error(
                Diagnostic::new(
                    "with credentials for all origins, any site could act as its visitor",
                )
                .suggest("list the origins"),
            );
        }
        Some(is_allowed)
    });
    let max_age = table.optional_as("max_age", |value| {
        amount::duration(&value, Duration::ZERO..=LONGEST_MAX_AGE)
    });
    table.misplaced(&[("methods", "[[route]]")]);
    table.finish();
    Some(Some(Cors {
        origins: origins?.unwrap_or_default(),
        headers: headers?.flatten(),
        expose_headers: expose_headers?.unwrap_or_default(),
        allows_credentials: credentials?.unwrap_or(false),
        max_age: max_age?.unwrap_or(DEFAULT_MAX_AGE),
    }))
}

/// Reads a list; the inner `None` stands for one that contains `*`.
fn all_or_each(
    value: &Value<'_>,
    read: impl Fn(&str) -> Result<String, Diagnostic>,
) -> Option<Option<Vec<String>>> {
    let element = |text: &str| (text.trim() != "*").then(|| read(text)).transpose();
    let elements = value.each(MAX_LIST, |value| value.parsed(element))?;
    Some(elements.into_iter().collect())
}
