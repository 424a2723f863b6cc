//! Hosts, paths, URLs and the names of headers.

use std::net::Ipv6Addr;

use weir_model::requests::{Endpoint, Scheme};

use super::{foreign, language::MAX_TEXT_BYTES};
use crate::{Diagnostic, suggest::closest};

/// Maximum length of a name in DNS.
const MAX_HOST_BYTES: usize = 253;
const METHODS: [&str; 7] = ["GET", "HEAD", "POST", "PUT", "PATCH", "DELETE", "OPTIONS"];

/// Returns an error that quotes the text, or its beginning.
pub(crate) fn is_not(text: &str, expected: &str) -> Diagnostic {
    const MAX_QUOTED_BYTES: usize = 100;
    let start = &text[..text.floor_char_boundary(MAX_QUOTED_BYTES)];
    let rest = if start.len() < text.len() { "…" } else { "" };
    Diagnostic::new(format!(
        "\"{}{rest}\" is not {expected}",
        start.escape_debug()
    ))
}

/// Returns a [`bounded`] text if it is an absolute path. `advice` is the suggestion for a relative one.
pub(super) fn absolute_path(text: &str, advice: &str) -> Result<String, Diagnostic> {
    match bounded(text)? {
        path if path.starts_with('/') => Ok(path.to_string()),
        _ => Err(is_not(text, "an absolute path").suggest(advice)),
    }
}

/// Returns a text without surrounding blanks, if it is neither empty nor too long.
pub(crate) fn bounded(text: &str) -> Result<&str, Diagnostic> {
    let text = text.trim();
    if (1..=MAX_TEXT_BYTES).contains(&text.len()) && !text.contains(char::is_control) {
        return Ok(text);
    }
    Err(is_not(
        text,
        &format!("a text of 1 to {MAX_TEXT_BYTES} bytes without control characters"),
    ))
}

/// Parses the host of a route.
pub(super) fn host(text: &str) -> Result<String, Diagnostic> {
    let text = bounded(text)?;
    if text == "*" {
        return Err(is_not(text, "a host").suggest("remove \"host\" to serve all"));
    }
    if let Ok(address) = text.parse::<Ipv6Addr>() {
        return Ok(format!("[{address}]"));
    }
    let after_scheme = text.split_once("://").map_or(text, |(_, rest)| rest);
    let bare = after_scheme.split('/').next().unwrap_or_default();
    let (host, port) = wildcard_authority(bare, "")?;
    let host = bracketed(host);
    if port.is_some() || bare != text {
        let diagnostic = Diagnostic::new("a host has no scheme, port or path");
        return Err(diagnostic.suggest(format!("write \"{host}\"")));
    }
    Ok(host)
}

/// Parses an authority whose host may begin with `*.`. The advice puts `scheme` in front of each host.
fn wildcard_authority(text: &str, scheme: &str) -> Result<(String, Option<u16>), Diagnostic> {
    if let Some(domain) = text
        .strip_prefix('.')
        .filter(|domain| authority(domain).is_ok())
    {
        return Err(is_not(text, "a host").suggest(format!(
            "write [\"{scheme}{domain}\", \"{scheme}*.{domain}\"]"
        )));
    }
    let domain = text.strip_prefix("*.");
    if domain
        .unwrap_or(text)
        .contains(['*', '~', '^', '{', '(', '\\'])
    {
        return Err(
            Diagnostic::new("the only pattern in a host is \"*.\" at its beginning").suggest(
                format!("write it like \"{scheme}*.example.net\", or write a list"),
            ),
        );
    }
    let Some(domain) = domain else {
        return authority(text);
    };
    let (domain, port) = authority(domain)?;
    if domain.contains(':') || domain.split('.').all(|label| label.parse::<u8>().is_ok()) {
        return Err(Diagnostic::new(
            "\"*.\" stands for labels of a name, and not for parts of an address",
        )
        .suggest("list the addresses"));
    }
    Ok((format!("*.{domain}"), port))
}

fn bracketed(host: String) -> String {
    if host.contains(':') {
        format!("[{host}]")
    } else {
        host
    }
}

/// Parses `HOST` or `HOST:PORT`. The host is returned in lower case and without brackets.
pub(super) fn authority(text: &str) -> Result<(String, Option<u16>), Diagnostic> {
    if text.contains('@') {
        // The text may contain a password, so it is not quoted.
        return Err(Diagnostic::new(
            "a URL must not contain a user or a password",
        ));
    }
    let (host, port) = match text.rsplit_once(':') {
        Some((host, port)) if !port.contains(']') => (host, Some(port)),
        _ => (text, None),
    };
    let in_brackets = host
        .strip_prefix('[')
        .and_then(|host| host.strip_suffix(']'));
    let host = match in_brackets.map(str::parse::<Ipv6Addr>) {
        Some(Ok(address)) => address.to_string(),
        _ => host_name(host)?,
    };
    let port = port.map(|port| {
        let number = port.parse().ok().filter(|port| *port > 0);
        number.ok_or_else(|| is_not(port, "a port from 1 to 65535"))
    });
    Ok((host, port.transpose()?))
}

fn host_name(text: &str) -> Result<String, Diagnostic> {
    let name = text.strip_suffix('.').unwrap_or(text);
    let is_letter = |byte: u8| byte.is_ascii_alphanumeric() || b"-_".contains(&byte);
    let is_label = |label: &str| !label.is_empty() && label.bytes().all(is_letter);
    if name.len() <= MAX_HOST_BYTES && name.split('.').all(is_label) {
        return Ok(name.to_ascii_lowercase());
    }
    Err(is_not(text, "a host").suggest(match text.is_ascii() {
        true => "write it like \"api.example.net\", \"192.0.2.1\" or \"[2001:db8::1]\"",
        false => "write an international name as DNS has it, with \"xn--\"",
    }))
}

/// Parses a URL into its server and the rest.
pub(super) fn url(text: &str) -> Result<(Endpoint, &str), Diagnostic> {
    let text = bounded(text)?;
    let (scheme, rest) = text.split_once("://").unwrap_or(("", text));
    let (server, rest) = rest.split_at(rest.find(['/', '?', '#']).unwrap_or(rest.len()));
    let (host, port) = authority(server)?;
    let schemes = [Scheme::Http, Scheme::Https, Scheme::H2c].into_iter();
    let scheme = { schemes }.find(|known| known.name().eq_ignore_ascii_case(scheme));
    let scheme = scheme.ok_or_else(|| {
        is_not(text, "a URL with http://, https:// or h2c://")
            .suggest(format!("write \"http://{server}\" or \"https://{server}\""))
    })?;
    let port = port.unwrap_or(default_port(scheme));
    Ok((Endpoint { scheme, host, port }, rest))
}

const fn default_port(scheme: Scheme) -> u16 {
    match scheme {
        Scheme::Https => 443,
        Scheme::Http | Scheme::H2c => 80,
    }
}

/// Parses an origin, and returns it as browsers send it.
pub(super) fn origin(text: &str) -> Result<String, Diagnostic> {
    let text = bounded(text)?;
    if text == "null" {
        return Err(Diagnostic::new("every site can send the origin \"null\"")
            .suggest("write `origins = \"*\"` if all are meant"));
    }
    let (scheme, rest) = text.split_once("://").unwrap_or(("", text));
    let (server, path) = rest.split_at(rest.find(['/', '?', '#']).unwrap_or(rest.len()));
    let (host, port) = wildcard_authority(server, &text[..text.len() - rest.len()])?;
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"+-.".contains(&byte);
    if !scheme.starts_with(char::is_alphabetic) || !scheme.bytes().all(is_allowed) {
        return Err(is_not(text, "an origin, which begins with a scheme")
            .suggest(format!("write \"http://{server}\" or \"https://{server}\"")));
    }
    if !matches!(path, "" | "/") {
        return Err(Diagnostic::new("this URL must not have a path")
            .suggest(format!("write \"{scheme}://{server}\"")));
    }
    let scheme = scheme.to_ascii_lowercase();
    if let Some(meant) = closest(&scheme, ["http", "https"]).filter(|meant| *meant != scheme) {
        return Err(is_not(&scheme, "a scheme").suggest(format!("did you mean \"{meant}\"?")));
    }
    let origin = format!("{scheme}://{}", bracketed(host));
    Ok(match (scheme.as_str(), port) {
        (_, None) | ("http", Some(80)) | ("https", Some(443)) => origin,
        (_, Some(port)) => format!("{origin}:{port}"),
    })
}

/// Parses a prefix of paths, and returns it in the form that the gate gives the paths of requests.
pub(super) fn path(text: &str) -> Result<String, Diagnostic> {
    let text = bounded(text)?;
    let segments: Vec<&str> = text.split('/').filter(|part| !part.is_empty()).collect();
    let is_repeated =
        |&at: &usize| is_variable(segments[at]) && segments[..at].contains(&segments[at]);
    if let Some(at) = (0..segments.len()).find(is_repeated) {
        return Err(
            Diagnostic::new(format!("the path has {} twice", segments[at]))
                .suggest("give each variable a name of its own"),
        );
    }
    if let Some(diagnostic) = foreign::unreadable_path(text) {
        return Err(diagnostic);
    }
    if let Some((path, _)) = text.split_once(['?', '#']) {
        return Err(Diagnostic::new("a path has no query").suggest(format!("write \"{path}\"")));
    }
    if !text.starts_with('/') {
        let meant = url(text).map_or_else(|_| format!("/{text}"), |(_, path)| path.to_string());
        return Err(
            Diagnostic::new("a path begins with a slash").suggest(format!("write \"{meant}\""))
        );
    }
    let segments: Option<Vec<String>> = segments.into_iter().map(segment).collect();
    let segments = segments.ok_or_else(|| {
        is_not(text, "a path that a request can have").suggest(
            "remove \".\", \"..\", \";\", \"\\\" and encoded slashes; write \"%\" as \"%25\"",
        )
    })?;
    Ok(format!("/{}", segments.join("/")))
}

/// Returns true for a segment `{name}`.
pub(super) fn is_variable(segment: &str) -> bool {
    let name = segment
        .strip_prefix('{')
        .and_then(|rest| rest.strip_suffix('}'));
    name.is_some_and(|name| !name.is_empty() && name.chars().all(is_in_variable_name))
}

pub(super) const fn is_in_variable_name(letter: char) -> bool {
    letter.is_ascii_alphanumeric() || matches!(letter, '_' | '-')
}

/// Returns a variable as it is, and another segment with only those characters encoded that need it.
fn segment(text: &str) -> Option<String> {
    if is_variable(text) {
        return Some(text.to_string());
    }
    let mut segment = String::with_capacity(text.len());
    let mut bytes = text.bytes();
    while let Some(written) = bytes.next() {
        let mut digit = || char::from(bytes.next()?).to_digit(16);
        let byte = match written {
            b'%' => u8::try_from(digit()? * 16 + digit()?).ok()?,
            byte => byte,
        };
        if b"/\\;\0".contains(&byte) {
            return None;
        }
        if byte.is_ascii_alphanumeric() || b"-._~!$&'()+,=:@".contains(&byte) {
            segment.push(byte.into());
        } else {
            segment += &format!("%{byte:02X}");
        }
    }
    (segment != "." && segment != "..").then_some(segment)
}

/// Parses the path and query of a request that the gate sends.
pub(super) fn request_target(text: &str) -> Result<String, Diagnostic> {
    let text = bounded(text)?;
    let is_allowed = |byte: u8| byte.is_ascii_graphic() && !b"\"#<>\\`".contains(&byte);
    if text.starts_with('/') && text.bytes().all(is_allowed) {
        return Ok(text.to_string());
    }
    Err(is_not(text, "a path").suggest("write it like \"/healthz\""))
}

pub(super) fn is_token(text: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"!#$%&'+-.^_`|~".contains(&byte);
    text.bytes().all(is_allowed)
}

/// Parses a method, and returns it in upper case.
pub(super) fn method(text: &str) -> Result<String, Diagnostic> {
    let method = bounded(text)?.to_ascii_uppercase();
    if matches!(method.as_str(), "CONNECT" | "TRACE") {
        return Err(Diagnostic::new(format!(
            "the gate answers {method} with 405"
        )));
    }
    if !is_token(&method) || matches!(method.as_str(), "ANY" | "ALL") {
        return Err(is_not(text, "a method")
            .suggest("write a list like [\"GET\", \"POST\"], or remove \"methods\" to allow all"));
    }
    // Other methods exist, such as those of WebDAV, but none is this close to a common one.
    match closest(&method, METHODS) {
        Some(meant) if meant != method => {
            Err(is_not(text, "a method").suggest(format!("did you mean \"{meant}\"?")))
        }
        _ => Ok(method),
    }
}

/// Parses the name of a header, and returns it in lower case.
pub(crate) fn header_name(text: &str) -> Result<String, Diagnostic> {
    let name = bounded(text)?;
    if is_token(name) {
        return Ok(name.to_ascii_lowercase());
    }
    Err(is_not(text, "the name of a header").suggest("write it like \"x-customer\""))
}
