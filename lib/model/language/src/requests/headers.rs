//! The keys `request_headers`, `response_headers`, `limit_headers` and `cors`.

use std::time::Duration;

use weir_model::requests::{Cors, HeaderChanges, HeaderPart, LimitHeaders, Version};

use super::{amount, flag::Flags, foreign, language::MAX_LIST, web};
use crate::{Diagnostic, Value};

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
/// The start of the names of headers that pass only if the gate file lists them in `trusted_headers`.
pub const FORWARDED_PREFIX: &str = "x-forwarded-";
/// The type of a body for which the file states none.
pub(super) const DEFAULT_CONTENT_TYPE: &str = "text/plain; charset=utf-8";
const DEFAULT_MAX_AGE: Duration = Duration::from_secs(600);
/// No browser keeps a preflight longer.
const LONGEST_MAX_AGE: Duration = Duration::from_secs(86_400);
/// Maximum length of the name of a secret.
const MAX_SECRET_NAME_BYTES: usize = 128;

/// The message whose headers a key changes.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Message {
    Request,
    Response,
}

impl Message {
    const fn known_placeholders(self) -> &'static str {
        match self {
            Self::Request => {
                "known are {customer}, {auth}, {plan}, {user}, {address}, {path:NAME}, {claim:NAME}, {flag:NAME} and {secret:NAME}"
            }
            Self::Response => "known in a response are {customer}, {auth}, {plan} and {flag:NAME}",
        }
    }
}

pub(super) fn request_headers(
    value: &Value<'_>,
    flags: &Flags<'_>,
    version: Version,
) -> Option<HeaderChanges> {
    let changes = changes(value, flags, version, Message::Request)?;
    for name in with_secrets(&changes) {
        if matches!(name, "host" | "x-request-id") {
            value.error(
                Diagnostic::new(format!(
                    "\"{name}\" cannot have a secret, since services repeat it in their responses"
                ))
                .suggest("use a header like \"authorization\""),
            );
        }
    }
    Some(changes)
}

pub(super) fn response_headers(value: &Value<'_>, flags: &Flags<'_>) -> Option<HeaderChanges> {
    // The key is newer than version 2, so no file relies on the lenient reading of version 1.
    let changes = changes(value, flags, Version::Two, Message::Response)?;
    for name in with_secrets(&changes) {
        value.error(
            Diagnostic::new(format!("every client would get the secret in \"{name}\""))
                .suggest("a secret can only stand in `request_headers`"),
        );
    }
    if changes.remove.iter().any(|name| name == "date") {
        value.warning(Diagnostic::new(
            "a response without \"date\" gets that of the gate",
        ));
    }
    Some(changes)
}

/// Returns the names of the headers whose values contain a secret.
fn with_secrets(changes: &HeaderChanges) -> impl Iterator<Item = &str> {
    let set = changes.set.iter();
    set.filter(|(_, parts)| parts.iter().any(|part| part.secret().is_some()))
        .map(|(name, _)| name.as_str())
}

pub(super) fn limit_headers(value: &Value<'_>) -> Option<LimitHeaders> {
    let known = LimitHeaders::NAMES.map(|name| (name, name));
    let names = value.each(MAX_LIST, |name| name.one_of(&known))?;
    let [has_standard, has_x_ratelimit] = known.map(|(name, _)| names.contains(&name));
    Some(LimitHeaders {
        has_standard,
        has_x_ratelimit,
    })
}

fn changes(
    value: &Value<'_>,
    flags: &Flags<'_>,
    version: Version,
    message: Message,
) -> Option<HeaderChanges> {
    let mut table = value.table()?;
    let set = table.optional_as("set", |value| {
        headers_to_set(&value, flags, version, message)
    });
    let remove = table.optional_as("remove", |value| {
        value.each(MAX_LIST, |name| name.parsed(changeable))
    });
    table.finish();
    Some(HeaderChanges {
        set: set?.unwrap_or_default(),
        remove: remove?.unwrap_or_default(),
    })
}

fn headers_to_set(
    value: &Value<'_>,
    flags: &Flags<'_>,
    version: Version,
    message: Message,
) -> Option<Vec<(String, Vec<HeaderPart>)>> {
    let mut set: Vec<(String, Vec<HeaderPart>)> = Vec::new();
    for (name, value) in value.entries(MAX_LIST)? {
        let header = value.parsed(|text| {
            let name = changeable(name)?;
            if set.iter().any(|(other, _)| *other == name) {
                return Err(Diagnostic::new(format!(
                    "the header \"{name}\" is set twice"
                )));
            }
            let placeholder = |word: &str| match flags.placeholder(word, &value)? {
                None => placeholder(word, message, &value),
                flag => Ok(flag),
            };
            let parts = if version.defaults().refuses_misleading_text {
                template(&text.replace("$$", "$"), placeholder)?
            } else {
                template(text, placeholder)?
            };
            foreign::report(&value, version, foreign::in_header);
            foreign::report(&value, version, |_| misspelt_secret(&parts));
            Ok((name, parts))
        });
        set.extend(header);
    }
    Some(set)
}

/// Returns true if the gate uses a client's header itself, before authentication.
pub(super) fn is_replaced(name: &str) -> bool {
    is_always_replaced(name) || name.starts_with(FORWARDED_PREFIX)
}

/// Returns true if the gate does so even for the header of a trusted proxy. The name is in lower case.
#[must_use]
pub fn is_always_replaced(name: &str) -> bool {
    FRAMING.contains(&name)
        || REPLACED.contains(&name)
        || matches!(
            name.strip_prefix(FORWARDED_PREFIX),
            Some("for" | "host" | "proto")
        )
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
fn template(
    text: &str,
    placeholder: impl Fn(&str) -> Result<Option<HeaderPart>, Diagnostic>,
) -> Result<Vec<HeaderPart>, Diagnostic> {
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
        if word.contains('{') {
            continue;
        }
        let Some(part) = placeholder(word)? else {
            continue;
        };
        parts.extend([HeaderPart::Text(text[start..open].to_string()), part]);
        start = open + word.len() + 2;
    }
    parts.push(HeaderPart::Text(text[start..].to_string()));
    parts.retain(|part| !matches!(part, HeaderPart::Text(text) if text.is_empty()));
    Ok(parts)
}

/// Parses the text between braces; `None` if it is ordinary text.
fn placeholder(
    word: &str,
    message: Message,
    place: &Value<'_>,
) -> Result<Option<HeaderPart>, Diagnostic> {
    if let Some(name) = word.strip_prefix("secret:") {
        return Ok(is_secret_name(name).then(|| HeaderPart::Secret(name.to_string())));
    }
    if let Some(part) = value_of_request(word).filter(|_| message == Message::Request) {
        return Ok(Some(part));
    }
    let is_letter = |byte: u8| byte.is_ascii_alphanumeric() || b"_. ".contains(&byte);
    let advice = message.known_placeholders();
    match word.trim().to_ascii_lowercase().as_str() {
        "customer" => Ok(Some(HeaderPart::Customer)),
        "auth" => Ok(Some(HeaderPart::Auth)),
        "plan" => Ok(Some(HeaderPart::Plan)),
        _ if word.is_empty() => Ok(None),
        _ if word.bytes().all(is_letter) => {
            Err(Diagnostic::new(format!("unknown placeholder \"{{{word}}}\"")).suggest(advice))
        }
        // JSON has quotation marks. Misspelt secrets and flags have messages of their own.
        lower => {
            let kind = lower
                .split_once(':')
                .map(|(kind, _)| kind.trim().trim_end_matches('s'));
            if word.contains([':', '-'])
                && !word.contains('"')
                && !matches!(kind, Some("secret" | "flag"))
            {
                let text = format!(
                    "\"{{{word}}}\" is no placeholder here, so it is sent as it is written"
                );
                place.warning(Diagnostic::new(text).suggest(advice));
            }
            Ok(None)
        }
    }
}

/// Parses a placeholder that only the headers of requests have.
fn value_of_request(word: &str) -> Option<HeaderPart> {
    let (kind, name) = word.split_once(':').unwrap_or((word, ""));
    let name = name.trim();
    let is_name = !name.is_empty() && !name.contains([' ', '"', '\'', ',']);
    match kind.trim().to_ascii_lowercase().as_str() {
        "address" if kind == word => Some(HeaderPart::Address),
        "user" if kind == word => Some(HeaderPart::User),
        "path" if is_name => Some(HeaderPart::Path(name.to_string())),
        "claim" if is_name => Some(HeaderPart::Claim(name.to_string())),
        _ => None,
    }
}

/// Returns true for the name of a visible file, which cannot lead out of its directory.
fn is_secret_name(name: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
    (1..=MAX_SECRET_NAME_BYTES).contains(&name.len())
        && !name.starts_with('.')
        && name.bytes().all(is_allowed)
}

/// Finds text that was meant as a secret. It is not quoted, since it may be the secret itself.
fn misspelt_secret(parts: &[HeaderPart]) -> Option<Diagnostic> {
    let is_misspelt = |part: &HeaderPart| {
        let HeaderPart::Text(text) = part else {
            return false;
        };
        let text = text.replace(' ', "").to_ascii_lowercase();
        text.contains("{secret:") || text.contains("{secrets:")
    };
    parts.iter().any(is_misspelt).then(|| {
        Diagnostic::new("this value names no secret, so it would be sent as it is written").suggest(format!(
            "write {{secret:NAME}}, where NAME is a file in the host's directory `secrets`: at most \
             {MAX_SECRET_NAME_BYTES} letters, digits, \"-\", \"_\" and \".\", without a leading dot"
        ))
    })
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
        all_or_each(value, web::origin)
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

/// Parses the value of `Content-Type`.
pub(super) fn media_type(text: &str) -> Result<String, Diagnostic> {
    match web::bounded(text)? {
        text if text.is_ascii() && text.contains('/') => Ok(text.to_string()),
        _ => Err(web::is_not(text, "a media type").suggest("write it like \"application/json\"")),
    }
}
