//! The changes by which the head of a client's request becomes the head for its service.

use http::{
    HeaderMap, HeaderName, HeaderValue, Uri, Version,
    header::{HOST, VIA},
    request::Parts,
    uri::PathAndQuery,
};
use weir_fields::is_alike;
use weir_model::requests::Route;
use weir_routing::fill_variables;

use crate::{
    address,
    exchange::{refusal::ErrorResponse, state::Exchange},
    headers::{self, X_FORWARDED_FOR, X_FORWARDED_HOST, X_FORWARDED_PREFIX, X_FORWARDED_PROTO},
    policy::Policy,
    templates::UNKNOWN_HOST,
};

/// The `Host` for a request in HTTP/1.0 that has none. Servers that check the host usually accept it.
pub(super) const DEFAULT_HOST: &str = "localhost";

/// Removes the headers that no client may send. Returns the client's address as the value of a header.
pub(super) fn remove_forgeable(
    exchange: &Exchange,
    policy: &Policy,
    headers: &mut HeaderMap,
) -> HeaderValue {
    let client = &exchange.client;
    let address = if exchange.address == client.peer.address {
        client.peer.text.clone()
    } else {
        address::to_header(exchange.address)
    };
    let shared = &client.worker.shared;
    let is_forged = |name: &HeaderName, meant: Option<&HeaderName>| {
        let is_unwanted = |meant| {
            policy.reserved.contains_key(meant)
                || !policy.requests.version.defaults().passes_underscores
                    && name.as_str().contains('_')
        };
        meant.is_some_and(is_unwanted) || stands_for_credential(policy, name)
    };
    let note_forwarded_for = |value: &HeaderValue| {
        if !client.peer.is_trusted {
            shared
                .gateway
                .unlisted_proxies()
                .observe(client.peer.address, value);
        }
    };
    // Out of the map, these lines are also safe from a client that names them in `Connection`.
    let listed = &policy.trusted_headers;
    let trusted = (!listed.is_empty()).then(|| listed.take(headers, client.peer.is_trusted));
    headers::clean_request(
        headers,
        &address,
        &shared.settings.client_header,
        is_forged,
        note_forwarded_for,
    );
    if let Some(lines) = trusted {
        lines.put_back(headers);
    }
    address
}

/// Returns true for another spelling of a header from which the gate takes a credential.
pub(crate) fn stands_for_credential(policy: &Policy, name: &HeaderName) -> bool {
    let headers = &policy.credential_headers;
    let name = name.as_str();
    headers.iter().all(|own| own != name) && headers.iter().any(|own| is_alike(own, name))
}

/// Returns true if a route sets or removes a header, in any spelling.
fn is_changed_by(route: &Route, name: &HeaderName) -> bool {
    let mut changed = route.request_headers.names();
    changed.any(|own| is_alike(own, name.as_str()))
}

/// Returns the part of the client's path that a route strips, if the service is told.
#[inline]
pub(super) fn forwarded_prefix(policy: &Policy, route: usize, sent: &Uri) -> Option<String> {
    let prefix = policy.requests.routes[route].strip_prefix.as_ref()?;
    let is_sent = policy.requests.version.defaults().sends_forwarded_prefix;
    is_sent.then(|| fill_variables(prefix, sent.path()).into_owned())
}

/// Gives the target the origin form, with another path if there is one.
pub(super) fn set_path(uri: &mut Uri, path: Option<String>) -> Result<(), ErrorResponse> {
    if let Some(mut target) = path {
        if let Some(query) = uri.query() {
            target.extend(["?", query]);
        }
        *uri = PathAndQuery::try_from(target)
            .map_err(ErrorResponse::malformed)?
            .into();
    } else if uri.authority().is_some()
        && let Some(relative) = uri.path_and_query()
    {
        *uri = relative.clone().into();
    }
    Ok(())
}

/// Adds the headers that a route can remove, and removes those that routes set or remove.
pub(super) fn apply_route(
    policy: &Policy,
    route: &Route,
    prefix: Option<String>,
    head: &mut Parts,
) {
    let headers = &mut head.headers;
    if !policy.reserved.is_empty() {
        headers::remove_where(headers, |name| policy.reserved.contains_key(name));
    }
    if policy.requests.version.defaults().sends_via {
        let via = match head.version {
            Version::HTTP_10 => const { HeaderValue::from_static("1.0 weir") },
            Version::HTTP_2 => const { HeaderValue::from_static("2 weir") },
            _ => const { HeaderValue::from_static("1.1 weir") },
        };
        headers.append(VIA, via);
    }
    if let Some(prefix) = prefix {
        add_forwarded_prefix(policy, headers, prefix);
    }
    if !route.request_headers.set.is_empty() || !route.request_headers.remove.is_empty() {
        headers::remove_where(headers, |name| name != HOST && is_changed_by(route, name));
    }
}

/// Sets `X-Forwarded-Prefix` to the prefix that a trusted proxy has stripped, if any, followed by the route's.
fn add_forwarded_prefix(policy: &Policy, headers: &mut HeaderMap, prefix: String) {
    let mut joined = prefix.into_bytes();
    if !policy.trusted_headers.is_empty()
        && let Some(outer) = headers.get_all(&X_FORWARDED_PREFIX).iter().next_back()
    {
        let outer = outer.as_bytes();
        joined = [outer.strip_suffix(b"/").unwrap_or(outer), &joined].concat();
    }
    if let Ok(joined) = HeaderValue::try_from(joined) {
        headers.insert(&X_FORWARDED_PREFIX, joined);
    }
}

/// Sets the headers that describe the client's request.
pub(super) fn set_forwarded(
    policy: &Policy,
    head: &mut Parts,
    mut host: HeaderValue,
    address: HeaderValue,
    is_https: bool,
) {
    if host.is_empty() {
        let has_routes = policy.table.has_host(DEFAULT_HOST);
        host = HeaderValue::from_static(if has_routes {
            UNKNOWN_HOST
        } else {
            DEFAULT_HOST
        });
    }
    if head.version != Version::HTTP_11 {
        head.headers.insert(HOST, host.clone());
    }
    let scheme = HeaderValue::from_static(if is_https { "https" } else { "http" });
    head.headers.insert(&X_FORWARDED_FOR, address);
    head.headers.insert(&X_FORWARDED_HOST, host);
    head.headers.insert(&X_FORWARDED_PROTO, scheme);
}
