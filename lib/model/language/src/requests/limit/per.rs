//! The keys `per` and `prefix`.

use std::ops::RangeInclusive;

use weir_model::requests::{Action, Per, PrefixLengths, Version};

use super::{
    body,
    conditions::{note_trusted_header, readable_header},
};
use crate::{
    Diagnostic, Value,
    requests::{action, language::MAX_LIST, web},
    suggest::closest,
};

const KINDS: [&str; 11] = [
    "address", "customer", "user", "plan", "route", "host", "header", "cookie", "query", "path",
    "body",
];
const KINDS_OF_CALLS: [&str; 5] = ["address", "customer", "user", "plan", "route"];
/// The beginnings of variables in nginx, with their counterparts.
const NGINX_VARIABLES: [(&str, &str); 3] = [
    ("$http_", "header"),
    ("$cookie_", "cookie"),
    ("$arg_", "query"),
];

pub(super) fn parts(
    value: &Value<'_>,
    parse: impl Fn(&str) -> Result<Per, Diagnostic>,
) -> Option<Vec<Per>> {
    value.each(MAX_LIST, |element| {
        let part = element.parsed(&parse)?;
        if let Per::Header(name) = &part {
            note_trusted_header(name, element);
        }
        Some(part)
    })
}

/// Parses a part that the calls of all these actions have, and also requests if the limit has routes.
pub(super) fn part_of_calls(
    text: &str,
    actions: &[&Action],
    has_routes: bool,
    version: Version,
) -> Result<Per, Diagnostic> {
    let word = web::bounded(text)?.trim();
    let declares = |action: &&Action| action.attributes.iter().any(|name| name == word);
    if !actions.iter().any(declares) {
        return match part(text, version) {
            Ok(part) if part.is_chosen_by_client() => Err(Diagnostic::new(format!(
                "\"{part}\" is a part of an HTTP request, so the calls of actions do not have it"
            ))
            .suggest("count calls by one of their `attributes`, in a limit without `routes`")),
            Ok(part) => Ok(part),
            Err(_) => Err(unknown_in_calls(word, actions)),
        };
    }
    if has_routes {
        return Err(Diagnostic::new(format!(
            "only the calls of actions have \"{word}\", but this limit also has `routes`"
        ))
        .suggest("give the routes a limit of their own, or count by \"customer\" or \"address\""));
    }

    match actions.iter().find(|action| !declares(action)) {
        Some(Action { name, .. }) => Err(Diagnostic::new(format!(
            "action \"{name}\" has no attribute \"{word}\""
        ))
        .suggest("add it to that action's `attributes`, since all actions of the limit need it")),
        None => Ok(Per::Attribute(word.to_string())),
    }
}

fn unknown_in_calls(word: &str, actions: &[&Action]) -> Diagnostic {
    let attributes = actions.iter().take(1).flat_map(|action| &action.attributes);
    let known: Vec<_> = attributes
        .map(String::as_str)
        .chain(KINDS_OF_CALLS)
        .collect();
    // People follow the pattern of `header:NAME`.
    let name = word.rsplit([':', '.']).next().unwrap_or(word);
    let advice = match (name, closest(name, known.iter().copied())) {
        ("action", _) => "write \"route\", which stands for the action's name".to_string(),
        ("ip", _) => "did you mean \"address\"?".to_string(),
        (_, Some(meant)) => format!("did you mean \"{meant}\"?"),
        _ if action::can_declare(word) => format!(
            "add it to `attributes` of the [[action]]; known are {}",
            known.join(", ")
        ),
        _ => format!("known are {}", known.join(", ")),
    };
    web::is_not(word, "a value to count by").suggest(advice)
}

/// Parses a part that requests have.
pub(super) fn part(text: &str, version: Version) -> Result<Per, Diagnostic> {
    let text = web::bounded(text)?;
    let (kind, name) = text.split_once(':').unwrap_or((text, ""));
    let kind = kind.trim().to_ascii_lowercase();
    let checked = |name: &str, is_valid: bool, expected| match is_valid && !name.is_empty() {
        true => Ok(name.to_string()),
        false => Err(web::is_not(name, expected)),
    };
    match (kind.as_str(), name.trim()) {
        _ if text.ends_with(':') => Err(unknown(text, &kind, "")),
        ("address", "") => Ok(Per::Address),
        ("customer", "") => Ok(Per::Customer),
        ("user", "") => Ok(Per::User),
        ("plan", "") => Ok(Per::Plan),
        ("route", "") => Ok(Per::Route),
        ("host", "") => Ok(Per::Host),
        (_, "") => Err(unknown(text, &kind, "")),
        ("header", name) => readable_header(name, version).map(Per::Header),
        ("cookie", name) => {
            checked(name, web::is_token(name), "the name of a cookie").map(Per::Cookie)
        }
        ("query", name) => {
            let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-._~[]$".contains(&byte);
            checked(
                name,
                name.bytes().all(is_allowed),
                "the name of a parameter",
            )
            .map(Per::Query)
        }
        ("body", name) => body::field_name(name).map(Per::Body),
        ("path", name) => {
            let name = name.trim_matches(['{', '}']);
            checked(
                name,
                web::is_token(name),
                "the name of a segment, as \"id\" is in \"/users/{id}\"",
            )
            .map(Per::Path)
        }
        (_, name) => Err(unknown(text, &kind, name)),
    }
}

/// Returns the error about a part, with the counterpart of a misspelt word or of another product's.
fn unknown(text: &str, kind: &str, name: &str) -> Diagnostic {
    let of_nginx = NGINX_VARIABLES
        .iter()
        .find_map(|(start, kind)| Some((*kind, text.strip_prefix(start)?)));
    let (kind, name) = of_nginx.unwrap_or((kind, name));
    let meant = match kind.trim_start_matches('$') {
        "ip" | "source" | "client" | "remote_addr" | "binary_remote_addr" => Some("address"),
        "consumer" | "credential" | "key" => Some("customer"),
        "json" | "field" => Some("body"),
        "server_name" => Some("host"),
        "arg" | "param" | "parameter" => Some("query"),
        kind => closest(kind, KINDS),
    };
    let advice = match (meant, name) {
        (Some(kind @ ("address" | "customer" | "user" | "plan" | "route" | "host")), _) => format!("did you mean \"{kind}\"?"),
        (Some("path"), "") => "write \"route\", or \"path:id\" for the segment {id} of a route".to_string(),
        (Some(kind), "") => format!("write \"{kind}:NAME\""),
        (Some("header"), name) => format!("did you mean \"header:{}\"?", name.replace('_', "-")),
        (Some(kind), name) => format!("did you mean \"{kind}:{name}\"?"),
        (None, _) => "known are address, customer, user, plan, route, host, header:NAME, cookie:NAME, query:NAME, path:NAME and body:NAME".to_string(),
    };
    web::is_not(text, "a value to count by").suggest(advice)
}

pub(super) fn prefix(value: &Value<'_>) -> Option<PrefixLengths> {
    if value.is_number() || value.is_string() || value.is_list() {
        value.error(
            Diagnostic::new("\"prefix\" has a length for each family of addresses")
                .suggest("write it like `prefix = { v4 = 24, v6 = 48 }`"),
        );
        return None;
    }
    let mut table = value.table()?;
    let mut length = |key, bounds: RangeInclusive<u64>| {
        table.optional_as(key, |value| u8::try_from(value.integer(bounds)?).ok())
    };
    let v4 = length("v4", 8..=32);
    let v6 = length("v6", 16..=128);
    table.finish();
    Some(PrefixLengths {
        v4: v4?.unwrap_or(PrefixLengths::CLIENT.v4),
        v6: v6?.unwrap_or(PrefixLengths::CLIENT.v6),
    })
}
