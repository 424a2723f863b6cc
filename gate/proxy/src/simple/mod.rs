//! Simple messages of HTTP/1.1, which the gate reads and writes without hyper's state machines.
//!
//! A message is *simple* if one read has returned exactly that message, and it leaves its connection as it is. Its head
//! has at most 8 kB. Its body, if it has one, fills the rest of that read and has one `Content-Length`. The syntax is checked
//! by httparse, as it is in hyper. These functions refuse nothing: hyper gets every other message from its first
//! byte on.
//!
//! A response is also written here if only its head is simple, since sending a body needs no search for its end.

#[cfg(test)]
mod tests;
mod writer;

use std::mem::MaybeUninit;

use bytes::Bytes;
use http::{
    HeaderMap, HeaderName, HeaderValue, Method, Request, Response, StatusCode, Uri,
    header::{CONTENT_LENGTH, DATE},
    request::Parts,
};
use http_body::Body;
use httparse::{Header, ParserConfig, Status};
use hyper::ext::ReasonPhrase;

pub(crate) use self::writer::{Interruption, Writer};
use crate::body::allowance::SMALL_READ_BYTES;

/// Maximum number of headers in a simple message, which is also that of hyper.
const MAX_HEADERS: usize = 100;

/// Room for the headers that the gate adds to a message.
const ADDED_HEADERS: usize = 5;

/// Room for a common line of a head.
const EXPECTED_LINE_BYTES: usize = 96;

/// The headers that change the framing of a message, or the state of its connection.
const HEADERS_FOR_HYPER: [&str; 5] = [
    "connection",
    "expect",
    "trailer",
    "transfer-encoding",
    "upgrade",
];

/// The head of a message, from which its target and its headers take their bytes.
struct Head<'m> {
    message: &'m Bytes,
    /// A copy of the head if the message is long. The tables of HTTP/2 keep headers for as long as a connection lasts,
    /// and these must not keep the body.
    copy: Option<Bytes>,
}

impl<'m> Head<'m> {
    /// Returns `None` for a long head, so that only hyper applies the bounds of heads.
    fn of(message: &'m Bytes, length: usize) -> Option<Self> {
        (length <= SMALL_READ_BYTES).then(|| Self {
            message,
            copy: (message.len() > SMALL_READ_BYTES)
                .then(|| Bytes::copy_from_slice(&message[..length])),
        })
    }

    /// Returns the bytes of a part of the message's head.
    fn part(&self, part: &[u8]) -> Bytes {
        match &self.copy {
            Some(copy) if !part.is_empty() => {
                let start = part.as_ptr().addr() - self.message.as_ptr().addr();
                copy.slice(start..start + part.len())
            }
            _ => self.message.slice_ref(part),
        }
    }
}

/// Returns the request if `bytes` are exactly one simple request.
pub(crate) fn parse_request(bytes: &Bytes) -> Option<Request<Bytes>> {
    let mut lines = [MaybeUninit::uninit(); MAX_HEADERS];
    let mut parsed = httparse::Request::new(&mut []);
    let outcome = parsed.parse_with_uninit_headers(bytes, &mut lines);
    let (Ok(Status::Complete(head_bytes)), Some(1)) = (outcome, parsed.version) else {
        return None;
    };
    if declared_length(parsed.headers)?.unwrap_or(0) != bytes.len() - head_bytes {
        return None;
    }
    let head = Head::of(bytes, head_bytes)?;
    let mut request = Request::new(bytes.slice(head_bytes..));
    *request.method_mut() = parsed.method?.parse().ok().filter(is_simple_method)?;
    *request.uri_mut() = Uri::from_maybe_shared(head.part(parsed.path?.as_bytes())).ok()?;
    *request.headers_mut() = collect_headers(&head, parsed.headers)?;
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
    let status = StatusCode::from_u16(parsed.code?).ok()?;
    let declared = declared_length(parsed.headers)?;
    let length = if is_bodiless(status) { 0 } else { declared? };
    if status.is_informational() || length != bytes.len() - head_bytes {
        return None;
    }
    let mut response = Response::new(bytes.slice(head_bytes..));
    *response.status_mut() = status;
    *response.headers_mut() = collect_headers(&Head::of(bytes, head_bytes)?, parsed.headers)?;
    if parsed.reason != status.canonical_reason() {
        let reason = ReasonPhrase::try_from(parsed.reason?.as_bytes()).ok()?;
        response.extensions_mut().insert(reason);
    }
    Some(response)
}

/// Returns the `Content-Length`, which may be absent, if the headers are simple. It allocates nothing, so a message that
/// goes to hyper has cost little.
fn declared_length(lines: &[Header<'_>]) -> Option<Option<usize>> {
    let mut length = None;
    for line in lines {
        if is_named(line, "content-length") {
            if length.replace(parse_length(line.value)?).is_some() {
                return None;
            }
        } else if HEADERS_FOR_HYPER.iter().any(|name| is_named(line, name)) && !is_keep_alive(line)
        {
            return None;
        }
    }
    Some(length)
}

/// Returns a length that has its one usual spelling, without a sign or leading zeros.
fn parse_length(text: &[u8]) -> Option<usize> {
    matches!(text, [b'0'] | [b'1'..=b'9', ..]).then_some(())?;
    str::from_utf8(text).ok()?.parse().ok()
}

/// Returns true for `Connection: keep-alive`, which means nothing in HTTP/1.1.
fn is_keep_alive(line: &Header<'_>) -> bool {
    is_named(line, "connection") && line.value.eq_ignore_ascii_case(b"keep-alive")
}

/// Compares the lengths in the caller, which settles it for most names.
#[inline(always)]
fn is_named(line: &Header<'_>, name: &str) -> bool {
    line.name.len() == name.len() && line.name.eq_ignore_ascii_case(name)
}

fn collect_headers(head: &Head<'_>, lines: &[Header<'_>]) -> Option<HeaderMap> {
    let mut headers = HeaderMap::with_capacity(lines.len() + ADDED_HEADERS);
    for line in lines.iter().filter(|line| !is_keep_alive(line)) {
        // SAFETY: httparse accepts in a value only the bytes that a `HeaderValue` may have. hyper relies on that too.
        let value = unsafe { HeaderValue::from_maybe_shared_unchecked(head.part(line.value)) };
        headers.append(HeaderName::from_bytes(line.name.as_bytes()).ok()?, value);
    }
    Some(headers)
}

/// Returns the bytes of a head, if it is simple and declares a body of this length. They have room for that body.
pub(crate) fn encode_request(head: &Parts, length: usize) -> Option<Vec<u8>> {
    if !is_simple_method(&head.method) || head.uri.authority().is_some() {
        return None;
    }
    let mut bytes = Vec::with_capacity(expected_bytes(&head.headers) + length);
    append(&mut bytes, [head.method.as_str(), " ", head.uri.path()]);
    if let Some(query) = head.uri.query() {
        append(&mut bytes, ["?", query]);
    }
    bytes.extend_from_slice(b" HTTP/1.1\r\n");
    let mut declared = None;
    for (name, value) in &head.headers {
        if needs_hyper(name)
            || name == CONTENT_LENGTH && declared.replace(parse_length(value.as_bytes())?).is_some()
        {
            return None;
        }
        append_header(&mut bytes, name, value.as_bytes());
    }
    bytes.extend_from_slice(b"\r\n");
    (declared.unwrap_or(0) == length).then_some(bytes)
}

/// Returns true if the head of a response to a simple request is simple too.
pub(crate) fn has_simple_head(response: &Response<impl Body>) -> bool {
    let length = response.body().size_hint().exact();
    let is_simple =
        |name: &HeaderName| !needs_hyper(name) && (length.is_some() || name != CONTENT_LENGTH);
    !response.status().is_informational()
        && (length == Some(0) || !is_bodiless(response.status()))
        && response.headers().keys().all(is_simple)
}

/// Returns the head of a response whose body has this length, or else is chunked. It gets `date` if it has none.
pub(crate) fn encode_response<B>(
    response: &Response<B>,
    length: Option<u64>,
    date: impl FnOnce() -> HeaderValue,
) -> Vec<u8> {
    let status = response.status();
    let reason = match response.extensions().get::<ReasonPhrase>() {
        Some(reason) => reason.as_bytes(),
        None => status.canonical_reason().unwrap_or("<none>").as_bytes(),
    };
    let mut bytes = Vec::with_capacity(expected_bytes(response.headers()));
    append(&mut bytes, ["HTTP/1.1 ", status.as_str(), " "]);
    append(&mut bytes, [reason, b"\r\n"]);
    let mut has_date = false;
    for (name, value) in response.headers() {
        has_date |= name == DATE;
        if name != CONTENT_LENGTH {
            append_header(&mut bytes, name, value.as_bytes());
        }
    }
    match length {
        _ if is_bodiless(status) => {}
        Some(length) => append(
            &mut bytes,
            [
                "content-length: ",
                itoa::Buffer::new().format(length),
                "\r\n",
            ],
        ),
        None => bytes.extend_from_slice(b"transfer-encoding: chunked\r\n"),
    }
    if !has_date {
        append_header(&mut bytes, &DATE, date().as_bytes());
    }
    bytes.extend_from_slice(b"\r\n");
    bytes
}

/// Returns room for a common head with these headers.
fn expected_bytes(headers: &HeaderMap) -> usize {
    (headers.len() + 1) * EXPECTED_LINE_BYTES
}

/// Returns false for the methods that change the framing of their response.
fn is_simple_method(method: &Method) -> bool {
    !matches!(*method, Method::HEAD | Method::CONNECT)
}

const fn is_bodiless(status: StatusCode) -> bool {
    matches!(status, StatusCode::NO_CONTENT | StatusCode::NOT_MODIFIED)
}

fn needs_hyper(name: &HeaderName) -> bool {
    HEADERS_FOR_HYPER.contains(&name.as_str())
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
