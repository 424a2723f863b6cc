//! The headers that the gate removes and sets.

use http::{
    HeaderMap, HeaderName, HeaderValue,
    header::{
        ACCEPT_ENCODING, CONNECTION, CONTENT_ENCODING, CONTENT_LENGTH, COOKIE, FORWARDED, HOST,
        PROXY_AUTHENTICATE, PROXY_AUTHORIZATION, TE, TRAILER, TRANSFER_ENCODING, UPGRADE,
    },
};
use uuid::fmt::Hyphenated;
use weir_fields::{is_alike, with_dashes};

pub(crate) static X_FORWARDED_FOR: HeaderName = HeaderName::from_static("x-forwarded-for");
pub(crate) static X_FORWARDED_HOST: HeaderName = HeaderName::from_static("x-forwarded-host");
pub(crate) static X_FORWARDED_PREFIX: HeaderName = HeaderName::from_static("x-forwarded-prefix");
pub(crate) static X_FORWARDED_PROTO: HeaderName = HeaderName::from_static("x-forwarded-proto");
pub(crate) static X_REQUEST_ID: HeaderName = HeaderName::from_static("x-request-id");

/// The longest `X-Request-Id` of a trusted proxy. A longer one is replaced.
const MAX_REQUEST_ID_BYTES: usize = 200;

/// Returns the identifier that a trusted proxy sent, or a new one.
pub(crate) fn request_id(trusted: Option<&HeaderMap>) -> HeaderValue {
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
///
/// A header is removed too if it is [another spelling](is_alike) of one of the gate's own, or if `is_forged` selects
/// it. That function also gets the usual spelling of a name that has another. `note_forwarded_for` gets the removed
/// `X-Forwarded-For`.
pub(crate) fn clean_request(
    headers: &mut HeaderMap,
    client: &HeaderValue,
    client_header: &HeaderName,
    is_forged: impl Fn(&HeaderName, Option<&HeaderName>) -> bool,
    note_forwarded_for: impl Fn(&HeaderValue),
) {
    let names_client = |name: &HeaderName| {
        name == FORWARDED || name == client_header || name.as_str() == "x-real-ip"
    };
    let is_unwanted = |name: &HeaderName| {
        let meant = with_dashes(name.as_str());
        is_for_the_gate(name)
            || is_forged(name, meant.as_ref())
            || is_alike(name.as_str(), client_header.as_str()) && name != client_header
            || meant.is_some_and(|meant| {
                is_for_the_gate(&meant)
                    || names_client(&meant)
                    || [
                        &ACCEPT_ENCODING,
                        &CONTENT_ENCODING,
                        &CONTENT_LENGTH,
                        &X_REQUEST_ID,
                    ]
                    .contains(&&meant)
            })
    };
    if headers.keys().any(is_unwanted) {
        let accepts_trailers = has_token(headers, &TE, "trailers");
        remove_listed_in_connection(headers);
        for name in Vec::from_iter(headers.keys().filter(|name| is_unwanted(name)).cloned()) {
            if let Some(value) = headers.remove(&name)
                && name == X_FORWARDED_FOR
            {
                note_forwarded_for(&value);
            }
        }
        if accepts_trailers {
            headers.insert(TE, HeaderValue::from_static("trailers"));
        }
    }
    for name in Vec::from_iter(headers.keys().filter(|name| names_client(name)).cloned()) {
        let value = if name == FORWARDED {
            forwarded(client)
        } else {
            client.clone()
        };
        headers.insert(name, value);
    }
}

/// Returns true for a header of a request that no service gets from the client.
fn is_for_the_gate(name: &HeaderName) -> bool {
    is_hop_by_hop(name)
        || matches!(*name, TE | TRAILER | PROXY_AUTHORIZATION)
        // CGI reads `Proxy` as the address of its own proxy.
        || matches!(name.as_str(), "proxy" | "http2-settings")
        || name.as_str().starts_with("x-forwarded-")
}

fn forwarded(client: &HeaderValue) -> HeaderValue {
    let element = match client.to_str().unwrap_or_default() {
        v6 if v6.contains(':') => format!("for=\"[{v6}]\""),
        v4 => format!("for={v4}"),
    };
    element.parse().unwrap_or_else(|_| client.clone())
}

/// Removes from an answer what concerns only the service's connection.
pub(crate) fn clean_answer(headers: &mut HeaderMap) {
    let mut lengths = 0;
    let mut is_clean = true;
    for (name, value) in &*headers {
        match *name {
            CONTENT_LENGTH => lengths += 1 + usize::from(value.as_bytes().contains(&b',')),
            CONNECTION if value == "keep-alive" => {}
            _ => is_clean &= !is_hop_by_hop(name) && name != PROXY_AUTHENTICATE,
        }
    }
    if lengths > 1 {
        keep_first_length(headers);
    }
    if is_clean {
        headers.remove(CONNECTION);
        return;
    }
    if headers.contains_key(TRANSFER_ENCODING) {
        headers.remove(CONTENT_LENGTH);
        keep_codings(headers);
    }
    remove_listed_in_connection(headers);
    remove_where(headers, |name| {
        is_hop_by_hop(name) || name == PROXY_AUTHENTICATE
    });
}

/// Leaves one of several equal lengths, since clients of HTTP/2 refuse more.
fn keep_first_length(headers: &mut HeaderMap) {
    let first = tokens(headers, &CONTENT_LENGTH)
        .next()
        .map(HeaderValue::from_bytes);
    if let Some(Ok(length)) = first {
        headers.insert(CONTENT_LENGTH, length);
    }
}

/// Names the transfer codings that the gate does not undo as content codings, which all versions of HTTP have.
fn keep_codings(headers: &mut HeaderMap) {
    let remains = |coding: &&[u8]| {
        !["", "chunked", "identity"]
            .iter()
            .any(|undone| coding.eq_ignore_ascii_case(undone.as_bytes()))
    };
    let codings = tokens(headers, &TRANSFER_ENCODING).filter(remains);
    for coding in Vec::from_iter(codings.flat_map(HeaderValue::from_bytes)) {
        headers.append(CONTENT_ENCODING, coding);
    }
}

/// Joins the cookies, which HTTP/2 may send one by one, and HTTP/1 may not.
pub(crate) fn join_cookies(headers: &mut HeaderMap) {
    let cookies = headers.get_all(COOKIE);
    if cookies.iter().nth(1).is_some() {
        let all = Vec::from_iter(cookies.iter().map(HeaderValue::as_bytes));
        if let Ok(joined) = all.join(&b"; "[..]).try_into() {
            headers.insert(COOKIE, joined);
        }
    }
}

pub(crate) fn remove_where(headers: &mut HeaderMap, is_unwanted: impl Fn(&HeaderName) -> bool) {
    for name in Vec::from_iter(headers.keys().filter(|name| is_unwanted(name)).cloned()) {
        headers.remove(name);
    }
}

fn is_hop_by_hop(name: &HeaderName) -> bool {
    matches!(*name, CONNECTION | TRANSFER_ENCODING | UPGRADE)
        || matches!(name.as_str(), "keep-alive" | "proxy-connection")
}

/// Removes `Connection`, and the headers that it names.
fn remove_listed_in_connection(headers: &mut HeaderMap) {
    let listed =
        tokens(headers, &CONNECTION).filter(|token| !token.eq_ignore_ascii_case(b"keep-alive"));
    for name in Vec::from_iter(listed.filter_map(|token| HeaderName::from_bytes(token).ok())) {
        if name != HOST && name != CONTENT_LENGTH {
            headers.remove(name);
        }
    }
    headers.remove(CONNECTION);
}

pub(crate) fn has_token(headers: &HeaderMap, name: &HeaderName, wanted: &str) -> bool {
    tokens(headers, name).any(|token| token.eq_ignore_ascii_case(wanted.as_bytes()))
}

/// Returns the elements of a header that is a list.
pub(crate) fn tokens<'a>(
    headers: &'a HeaderMap,
    name: &HeaderName,
) -> impl Iterator<Item = &'a [u8]> + use<'a> {
    let lines = headers.get_all(name).into_iter();
    lines.flat_map(|line| {
        line.as_bytes()
            .split(|&byte| byte == b',')
            .map(<[u8]>::trim_ascii)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn map(lines: &str) -> HeaderMap {
        let pairs = lines.lines().map(|line| line.split_once(": ").unwrap());
        pairs
            .map(|(name, value)| (name.parse().unwrap(), value.parse().unwrap()))
            .collect()
    }

    #[test]
    fn a_response_keeps_its_codings_and_one_length() {
        for (received, sent) in [
            ("content-length: 5\ncontent-length: 5", "content-length: 5"),
            (
                "content-length: 5, 5\nconnection: keep-alive",
                "content-length: 5",
            ),
            ("transfer-encoding: chunked\ncontent-length: 5", ""),
            ("transfer-encoding: gzip, Chunked", "content-encoding: gzip"),
            (
                "content-encoding: br\ntransfer-encoding: gzip",
                "content-encoding: br\ncontent-encoding: gzip",
            ),
            ("connection: keep-alive\nconnection: x-a\nx-a: 1", ""),
        ] {
            let mut headers = map(received);
            clean_answer(&mut headers);
            assert_eq!(headers, map(sent), "{received}");
        }
    }
}
