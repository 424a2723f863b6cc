//! Simple messages of HTTP/1.1, which the gate reads and writes without hyper's state machines.
//!
//! A message is *simple* if it is in memory as a whole, nothing follows it, and it leaves its connection as it is. A
//! simple request has no body, and a simple response has one `Content-Length`. The syntax is checked by httparse, as
//! it is in hyper. These functions refuse nothing: hyper gets every other message from its first byte on.

#[cfg(test)]
mod tests;

use std::mem::MaybeUninit;

use bytes::Bytes;
use http::{
    HeaderMap, HeaderName, HeaderValue, Method, Request, Response, StatusCode, Uri,
    header::{CONNECTION, CONTENT_LENGTH, DATE, EXPECT, TRAILER, TRANSFER_ENCODING, UPGRADE},
    request::Parts,
};
use httparse::{Header, ParserConfig, Status};
use hyper::ext::ReasonPhrase;

/// Maximum number of headers in a simple message.
const MAX_HEADERS: usize = 64;

/// Room for the headers that the gate adds to a message.
const ADDED_HEADERS: usize = 5;

/// Room for a common head.
const EXPECTED_HEAD_BYTES: usize = 512;

/// Returns the request if `bytes` are exactly one simple request.
pub(crate) fn parse_request(bytes: &Bytes) -> Option<Request<()>> {
    let mut lines = [MaybeUninit::uninit(); MAX_HEADERS];
    let mut parsed = httparse::Request::new(&mut []);
    if parsed.parse_with_uninit_headers(bytes, &mut lines) != Ok(Status::Complete(bytes.len()))
        || parsed.version != Some(1)
    {
        return None;
    }
    let mut request = Request::new(());
    *request.method_mut() = parsed.method?.parse().ok().filter(is_simple_method)?;
    *request.uri_mut() = Uri::from_maybe_shared(bytes.slice_ref(parsed.path?.as_bytes())).ok()?;
    *request.headers_mut() = collect_headers(bytes, parsed.headers, None)?;
    Some(request)
}

/// Returns the response if `bytes` are exactly one simple response to a simple request.
pub(crate) fn parse_response(bytes: &Bytes) -> Option<Response<Bytes>> {
    let mut lines = [MaybeUninit::uninit(); MAX_HEADERS];
    let mut parsed = httparse::Response::new(&mut []);
    let outcome =
        ParserConfig::default().parse_response_with_uninit_headers(&mut parsed, bytes, &mut lines);
    let (Ok(Status::Complete(head_bytes)), Some(1)) = (outcome, parsed.version) else {
        return None;
    };
    let status = StatusCode::from_u16(parsed.code?)
        .ok()
        .filter(|&status| has_body(status))?;
    let mut response = Response::new(bytes.slice(head_bytes..));
    *response.status_mut() = status;
    *response.headers_mut() =
        collect_headers(bytes, parsed.headers, Some(bytes.len() - head_bytes))?;
    if parsed.reason != status.canonical_reason() {
        let reason = ReasonPhrase::try_from(parsed.reason?.as_bytes()).ok()?;
        response.extensions_mut().insert(reason);
    }
    Some(response)
}

/// Returns the headers if they are simple, and declare exactly `length`. `Connection: keep-alive` means nothing in
/// HTTP/1.1, and is left out.
fn collect_headers(
    bytes: &Bytes,
    lines: &[Header<'_>],
    mut length: Option<usize>,
) -> Option<HeaderMap> {
    let mut headers = HeaderMap::with_capacity(lines.len() + ADDED_HEADERS);
    for line in lines {
        let name = HeaderName::from_bytes(line.name.as_bytes()).ok()?;
        let is_simple = match name {
            CONNECTION if line.value.eq_ignore_ascii_case(b"keep-alive") => continue,
            CONTENT_LENGTH => line.value == itoa::Buffer::new().format(length.take()?).as_bytes(),
            _ => !needs_hyper(&name),
        };
        if !is_simple {
            return None;
        }
        headers.append(
            name,
            HeaderValue::from_maybe_shared(bytes.slice_ref(line.value)).ok()?,
        );
    }
    length.is_none().then_some(headers)
}

/// Returns the bytes of a request without a body, if it is simple.
pub(crate) fn encode_request(head: &Parts) -> Option<Vec<u8>> {
    if !is_simple_method(&head.method) || head.uri.authority().is_some() {
        return None;
    }
    let mut bytes = Vec::with_capacity(EXPECTED_HEAD_BYTES);
    append(&mut bytes, [head.method.as_str(), " ", head.uri.path()]);
    if let Some(query) = head.uri.query() {
        append(&mut bytes, ["?", query]);
    }
    bytes.extend_from_slice(b" HTTP/1.1\r\n");
    for (name, value) in &head.headers {
        if needs_hyper(name) || name == CONTENT_LENGTH {
            return None;
        }
        append_header(&mut bytes, name, value.as_bytes());
    }
    bytes.extend_from_slice(b"\r\n");
    Some(bytes)
}

/// Returns true if the head of a response to a simple request is simple too.
pub(crate) fn has_simple_head<B>(response: &Response<B>) -> bool {
    has_body(response.status()) && !response.headers().keys().any(needs_hyper)
}

/// Returns the bytes of a response with this body. It gets `date` if it has none.
pub(crate) fn encode_response<B>(
    response: &Response<B>,
    body: &[u8],
    date: impl FnOnce() -> HeaderValue,
) -> Vec<u8> {
    let status = response.status();
    let reason = match response.extensions().get::<ReasonPhrase>() {
        Some(reason) => reason.as_bytes(),
        None => status.canonical_reason().unwrap_or("<none>").as_bytes(),
    };
    let mut bytes = Vec::with_capacity(EXPECTED_HEAD_BYTES + body.len());
    append(&mut bytes, ["HTTP/1.1 ", status.as_str(), " "]);
    append(&mut bytes, [reason, b"\r\n"]);
    let mut has_date = false;
    for (name, value) in response.headers() {
        has_date |= name == DATE;
        if name != CONTENT_LENGTH {
            append_header(&mut bytes, name, value.as_bytes());
        }
    }
    append_header(
        &mut bytes,
        &CONTENT_LENGTH,
        itoa::Buffer::new().format(body.len()).as_bytes(),
    );
    if !has_date {
        append_header(&mut bytes, &DATE, date().as_bytes());
    }
    append(&mut bytes, [b"\r\n", body]);
    bytes
}

/// Returns false for the methods that change the framing of their response.
fn is_simple_method(method: &Method) -> bool {
    !matches!(*method, Method::HEAD | Method::CONNECT)
}

fn has_body(status: StatusCode) -> bool {
    !status.is_informational()
        && !matches!(status, StatusCode::NO_CONTENT | StatusCode::NOT_MODIFIED)
}

/// Returns true for a header that changes the framing of a message, or the state of its connection.
fn needs_hyper(name: &HeaderName) -> bool {
    matches!(
        *name,
        CONNECTION | EXPECT | TRAILER | TRANSFER_ENCODING | UPGRADE
    )
}

#[inline]
fn append_header(bytes: &mut Vec<u8>, name: &HeaderName, value: &[u8]) {
    bytes.extend_from_slice(name.as_ref());
    bytes.extend_from_slice(b": ");
    bytes.extend_from_slice(value);
    bytes.extend_from_slice(b"\r\n");
}

#[inline]
fn append<const N: usize>(bytes: &mut Vec<u8>, pieces: [impl AsRef<[u8]>; N]) {
    for piece in &pieces {
        bytes.extend_from_slice(piece.as_ref());
    }
}
