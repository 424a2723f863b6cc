//! The keys `per` and `prefix`.

use core::ops::RangeInclusive;
use std::{format, string::ToString, vec::Vec};

use super::conditions::readable_header;
use crate::{
    file::{
        Diagnostic, Value,
        requests::{
            language::{CONDITIONS_LEVEL, MAX_LIST},
            web,
        },
        suggest::closest,
    },
    requests::{Per, PrefixLengths, Version},
};

const KINDS: [&str; 8] = [
    "address", "customer", "route", "host", "header", "cookie", "query", "path",
];
/// The beginnings of variables in nginx, with their counterparts.
const NGINX_VARIABLES: [(&str, &str); 3] = [
    ("$http_", "header"),
    ("$cookie_", "cookie"),
    ("$arg_", "query"),
];

pub(super) fn parts(value: &Value<'_>, version: Version) -> Option<Vec<Per>> {
    value.each(MAX_LIST, |element| {
        let part = element.parsed(|text| part(text, version))?;
        if part.is_chosen_by_client() {
            element.needs(CONDITIONS_LEVEL, &format!("`{part}` in `per`"));
        }
        Some(part)
    })
}

fn part(text: &str, version: Version) -> Result<Per, Diagnostic> {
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
        "consumer" | "credential" | "user" | "key" => Some("customer"),
        "server_name" => Some("host"),
        "arg" | "param" | "parameter" => Some("query"),
        kind => closest(kind, KINDS),
    };
    let advice = match (meant, name) {
        (Some(kind @ ("address" | "customer" | "route" | "host")), _) => format!("did you mean \"{kind}\"?"),
        (Some("path"), "") => "write \"route\", or \"path:id\" for the segment {id} of a route".to_string(),
        (Some(kind), "") => format!("write \"{kind}:NAME\""),
        (Some("header"), name) => format!("did you mean \"header:{}\"?", name.replace('_', "-")),
        (Some(kind), name) => format!("did you mean \"{kind}:{name}\"?"),
        (None, _) => "known are address, customer, route, host, header:NAME, cookie:NAME, query:NAME and path:NAME".to_string(),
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
