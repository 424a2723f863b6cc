//! The headers that the gate removes and sets.

use http::{
    HeaderMap, HeaderName, HeaderValue,
    header::{
        CONNECTION, CONTENT_LENGTH, COOKIE, FORWARDED, HOST, PROXY_AUTHENTICATE,
        PROXY_AUTHORIZATION, TE, TRAILER, TRANSFER_ENCODING, UPGRADE,
    },
};
use uuid::fmt::Hyphenated;

use super::head::{has_token, tokens};

pub(super) static X_FORWARDED_FOR: HeaderName = HeaderName::from_static("x-forwarded-for");
pub(super) static X_FORWARDED_HOST: HeaderName = HeaderName::from_static("x-forwarded-host");
pub(super) static X_FORWARDED_PROTO: HeaderName = HeaderName::from_static("x-forwarded-proto");
pub(super) static X_REQUEST_ID: HeaderName = HeaderName::from_static("x-request-id");

/// The longest `X-Request-Id` of a trusted proxy. A longer one is replaced.
const MAX_REQUEST_ID_BYTES: usize = 200;

/// Returns the identifier that a trusted proxy sent, or a new one.
pub(super) fn request_id(trusted: Option<&HeaderMap>) -> HeaderValue {
    let sent = trusted.and_then(|headers| headers.get(&X_REQUEST_ID));
    let is_usable =
        |id: &&HeaderValue| (1..=MAX_REQUEST_ID_BYTES).contains(&id.len()) && id.to_str().is_ok();
    sent.filter(is_usable).cloned().unwrap_or_else(|| {
        let id = uuid::Builder::from_random_bytes(fastrand::u128(..).to_ne_bytes()).into_uuid();
        let text = id
            .hyphenated()
            .encode_lower(&mut [0; Hyphenated::LENGTH])
            .parse();
        text.unwrap_or(HeaderValue::from_static(""))
    })
}

/// Removes from a request what concerns only this connection, and what a client could forge.
/// Headers that name the client in other ways than `X-Forwarded-For` get the value `client`.
pub(super) fn clean_request(
    headers: &mut HeaderMap,
    client: &HeaderValue,
    client_header: &HeaderName,
) {
    let accepts_trailers = has_token(headers, &TE, "trailers");
    remove_hop_by_hop(headers, |name| match *name {
        TE | TRAILER | PROXY_AUTHORIZATION => true,
        // CGI and its heirs read `_` as `-`, and `Proxy` as the address of their own proxy.
        _ => {
            matches!(name.as_str(), "proxy" | "http2-settings")
                || name.as_str().starts_with("x-forwarded-")
                || name.as_str().bytes().any(|byte| byte == b'_')
        }
    });
    if accepts_trailers {
        headers.insert(TE, HeaderValue::from_static("trailers"));
    }
    let names_client = |name: &&HeaderName| {
        *name == FORWARDED || *name == client_header || name.as_str() == "x-real-ip"
    };
    for name in Vec::from_iter(headers.keys().filter(names_client).cloned()) {
        let value = if name == FORWARDED {
            forwarded(client)
        } else {
            client.clone()
        };
        headers.insert(name, value);
    }
}

fn forwarded(client: &HeaderValue) -> HeaderValue {
    let element = match client.to_str().unwrap_or_default() {
        v6 if v6.contains(':') => format!("for=\"[{v6}]\""),
        v4 => format!("for={v4}"),
    };
    element.parse().unwrap_or_else(|_| client.clone())
}

/// Removes from an answer what concerns only the service's connection.
pub(super) fn clean_answer(headers: &mut HeaderMap) {
    if headers.contains_key(TRANSFER_ENCODING) {
        headers.remove(CONTENT_LENGTH);
    }
    remove_hop_by_hop(headers, |name| name == PROXY_AUTHENTICATE);
}

/// Joins the cookies, which HTTP/2 may send one by one, and HTTP/1 may not.
pub(super) fn join_cookies(headers: &mut HeaderMap) {
    let cookies = headers.get_all(COOKIE);
    if cookies.iter().nth(1).is_some() {
        let all = Vec::from_iter(cookies.iter().map(HeaderValue::as_bytes));
        if let Ok(joined) = all.join(&b"; "[..]).try_into() {
            headers.insert(COOKIE, joined);
        }
    }
}

pub(super) fn set_websocket(headers: &mut HeaderMap) {
    headers.insert(CONNECTION, HeaderValue::from_static("upgrade"));
    headers.insert(UPGRADE, HeaderValue::from_static("websocket"));
}

pub(super) fn remove_where(headers: &mut HeaderMap, is_unwanted: impl Fn(&HeaderName) -> bool) {
    for name in Vec::from_iter(headers.keys().filter(|name| is_unwanted(name)).cloned()) {
        headers.remove(name);
    }
}

/// Removes the headers of one connection, and those that `also` selects.
fn remove_hop_by_hop(headers: &mut HeaderMap, also: impl Fn(&HeaderName) -> bool) {
    let listed =
        tokens(headers, &CONNECTION).filter(|token| !token.eq_ignore_ascii_case(b"keep-alive"));
    for name in Vec::from_iter(listed.filter_map(|token| HeaderName::from_bytes(token).ok())) {
        if name != HOST && name != CONTENT_LENGTH {
            headers.remove(name);
        }
    }
    headers.remove(CONNECTION);
    remove_where(headers, |name| {
        matches!(*name, TRANSFER_ENCODING | UPGRADE)
            || matches!(name.as_str(), "keep-alive" | "proxy-connection")
            || also(name)
    });
}
