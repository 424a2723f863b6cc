//! Reads `trusted_headers` of `[client]`.

use http::HeaderName;
use weir_fields::{is_alike, with_dashes};
use weir_language::{Diagnostic, Table, requests::is_always_replaced};
use weir_proxy::Settings;

/// Maximum number of names. Each header of a request is compared with all of them.
const MAX_NAMES: usize = 32;

/// Returns the listed headers. `proxy` has the other keys of the table, and `has_proxies` is true if
/// `trusted_proxies` or `forward_auth` is among them.
pub(super) fn read(table: &mut Table<'_>, proxy: &Settings, has_proxies: bool) -> Vec<HeaderName> {
    let mut names = Vec::new();
    let Some(value) = table.optional("trusted_headers") else {
        return names;
    };
    for element in value.list(MAX_NAMES).unwrap_or_default() {
        let name = element.parsed(|text| parse(text, &names, &proxy.client_header));
        names.extend(name);
    }
    if names.is_empty() {
        return names;
    }
    if proxy.proxy_protocol {
        value.key_error(
            Diagnostic::new("`trusted_headers` cannot be used with `proxy_protocol = true`, since such a proxy may pass on its clients' headers unread")
                .suggest("let the proxy send X-Forwarded-For and remove `proxy_protocol`, or remove `trusted_headers`"),
        );
    } else if !has_proxies {
        value.warning(
            Diagnostic::new("only trusted proxies may send these headers, and there are none, so the gate always removes them")
                .suggest("add `trusted_proxies = [\"198.51.100.0/24\"]`"),
        );
    }
    names
}

fn parse(
    text: &str,
    earlier: &[HeaderName],
    client_header: &HeaderName,
) -> Result<HeaderName, Diagnostic> {
    let name = text.trim().parse::<HeaderName>().ok();
    let name = name.filter(|_| !text.contains('*')).ok_or_else(|| {
        Diagnostic::new(format!(
            "\"{}\" is not the name of a header",
            text.escape_debug()
        ))
        .suggest("list each header in full, like \"x-forwarded-user\"")
    })?;
    let usual = with_dashes(name.as_str()).unwrap_or_else(|| name.clone());
    if is_always_replaced(usual.as_str()) || is_alike(name.as_str(), client_header.as_str()) {
        return Err(Diagnostic::new(format!("\"{name}\" cannot pass, since the gate itself reads or sets it"))
            .suggest("remove it from the list; `trusted_proxies` is enough for the client's address and scheme"));
    }
    match earlier
        .iter()
        .find(|other| is_alike(other.as_str(), name.as_str()))
    {
        Some(other) => Err(Diagnostic::new(format!(
            "the list has this header already, as \"{other}\""
        ))
        .suggest("keep only the spelling that your proxy sends")),
        None => Ok(name),
    }
}
