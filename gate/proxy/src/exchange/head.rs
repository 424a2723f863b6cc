//! The checks of a request's head that hyper does not make.

use http::{
    HeaderMap, HeaderValue, StatusCode, Uri, Version,
    header::{CONTENT_LENGTH, CONTENT_TYPE, HOST, TRANSFER_ENCODING},
    request::Parts,
};
use weir_admission::Reason;
use weir_fields::dashed;

use super::refusal::ErrorResponse;

/// The detail of the refusal of a request that fails [`is_host_of`].
pub(super) const INVALID_HOST: &str = "a request needs one valid Host, equal to its target's";

/// The longest path with its query. A longer one gets 414.
pub(super) const MAX_URI_BYTES: usize = 8 << 10;
/// The largest sum of the headers' lines. More gets 431.
const MAX_HEADER_BYTES: usize = 16 << 10;
/// Maximum number of headers. More get 431.
const MAX_HEADERS: usize = 100;
/// The length at which hyper refuses a head, finished or not. It leaves room for the method and for blanks.
pub(crate) const MAX_READ_HEAD_BYTES: usize = MAX_URI_BYTES + MAX_HEADER_BYTES + (2 << 10);
/// The same for h2, which counts 32 bytes more for each header.
pub(crate) const MAX_HEADER_LIST_BYTES: u32 = 32 << 10;
/// The length of `: ` and the line break.
const LINE_OVERHEAD_BYTES: usize = 4;
/// The `Allow` of a refusal that belongs to no route.
pub(super) const COMMON_METHODS: &str = "DELETE, GET, HEAD, OPTIONS, PATCH, POST, PUT";

/// Checks sizes and framing, and returns the host. That is empty if a request in HTTP/1.0 names none.
pub(super) fn check(head: &Parts) -> Result<HeaderValue, ErrorResponse> {
    let (headers, target) = (&head.headers, head.uri.path_and_query());
    if target.is_some_and(|target| target.as_str().len() > MAX_URI_BYTES) {
        return Err(ErrorResponse::new(
            StatusCode::URI_TOO_LONG,
            Reason::UriTooLong,
        ));
    }
    let (mut bytes, mut hosts, mut lengths, mut codings) = (0, 0, 0, 0);
    let (mut host, mut is_chunked) = (None, true);
    for (name, value) in headers {
        bytes += name.as_str().len() + value.len() + LINE_OVERHEAD_BYTES;
        match *name {
            HOST => (host, hosts) = (Some(value), hosts + 1),
            CONTENT_LENGTH => lengths += 1,
            TRANSFER_ENCODING => {
                codings += 1;
                is_chunked = value.as_bytes().eq_ignore_ascii_case(b"chunked");
            }
            _ => {}
        }
    }
    if codings > 1 || !is_chunked || lengths > 1 {
        return Err(ErrorResponse::malformed(
            "a body has one Content-Length, or is only chunked",
        ));
    }
    if bytes > MAX_HEADER_BYTES || headers.len() > MAX_HEADERS {
        let status = StatusCode::REQUEST_HEADER_FIELDS_TOO_LARGE;
        return Err(ErrorResponse::new(status, Reason::HeadersTooLarge));
    }
    let host = match (host, head.uri.authority()) {
        _ if hosts > 1 => None,
        (Some(host), _) => is_host_of(host.as_bytes(), &head.uri).then(|| host.clone()),
        (None, Some(authority)) if head.version != Version::HTTP_11 => {
            let host = authority.as_str();
            host.parse().ok().filter(|_| is_host(host.as_bytes()))
        }
        (None, None) if head.version == Version::HTTP_10 => {
            return Ok(HeaderValue::from_static(""));
        }
        (None, _) => None,
    };
    host.ok_or_else(|| ErrorResponse::malformed(INVALID_HOST))
}

/// Refuses the methods that would open a tunnel, or mirror credentials.
pub(super) fn check_method(method: &str) -> Result<(), ErrorResponse> {
    if ["CONNECT", "TRACE"]
        .iter()
        .any(|name| name.eq_ignore_ascii_case(method))
    {
        return Err(ErrorResponse::not_allowed(COMMON_METHODS));
    }
    Ok(())
}

/// Returns true if a host is valid, and the target names no other one.
pub(super) fn is_host_of(host: &[u8], target: &Uri) -> bool {
    is_host(host)
        && target.authority().is_none_or(|authority| {
            let port = if target.scheme_str() == Some("https") {
                ":443"
            } else {
                ":80"
            };
            let [host, named] = [host, authority.as_str().as_bytes()]
                .map(|name| name.strip_suffix(port.as_bytes()).unwrap_or(name));
            host.eq_ignore_ascii_case(named)
        })
}

/// Returns true for a name or an address, with or without a port.
fn is_host(host: &[u8]) -> bool {
    let length = match host {
        [b'[', rest @ ..] => {
            let is_address = |byte: &&u8| byte.is_ascii_hexdigit() || b":.".contains(byte);
            let inner = rest.iter().take_while(is_address).count();
            if rest.get(inner) == Some(&b']') {
                inner + 2
            } else {
                0
            }
        }
        _ => {
            let is_name = |byte: &&u8| dashed(**byte) == **byte || matches!(byte, b'.' | b'_');
            host.iter().take_while(is_name).count()
        }
    };
    match host.split_at(length) {
        ([], _) => false,
        (_, [b':', port @ ..]) => port.iter().all(u8::is_ascii_digit),
        (_, rest) => rest.is_empty(),
    }
}

/// Returns true for gRPC, but not for gRPC-Web, which is ordinary HTTP.
pub(crate) fn is_grpc(headers: &HeaderMap) -> bool {
    let kind = headers.get(CONTENT_TYPE).map(HeaderValue::as_bytes);
    let rest = kind.and_then(|kind| kind.strip_prefix(b"application/grpc"));
    matches!(rest, Some([] | [b'+' | b';', ..]))
}
