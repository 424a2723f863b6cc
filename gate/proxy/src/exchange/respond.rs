//! The response of a route with `respond`.

use std::fmt::Write as _;

use http::{
    HeaderMap, HeaderValue, Method, Response, StatusCode, Uri,
    header::{CONTENT_LENGTH, CONTENT_TYPE, LOCATION},
};
use weir_model::requests::FixedResponse;

use super::{answer::Content, decision::own, refusal::grpc_code};
use crate::grpc;

/// Returns the response to a request with this method and target.
#[cold]
pub(super) fn response(fixed: &FixedResponse, method: &Method, uri: &Uri) -> Response<Content> {
    let status = StatusCode::from_u16(fixed.status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
    let texts = [
        (LOCATION, location(fixed, uri)),
        (CONTENT_TYPE, fixed.content_type.clone()),
    ];
    let headers = texts
        .into_iter()
        .filter_map(|(name, text)| Some((name, text?.try_into().ok()?)));
    let mut response = own(status, HeaderMap::from_iter(headers));
    if method != Method::HEAD {
        *response.body_mut() = Content::Own(fixed.body.clone().into());
    } else if !matches!(status, StatusCode::NO_CONTENT | StatusCode::NOT_MODIFIED) {
        response
            .headers_mut()
            .insert(CONTENT_LENGTH, fixed.body.len().into());
    }
    response
}

/// Returns the gate's own response for a client of gRPC. It has no message, so the call always fails.
#[cold]
pub(super) fn in_grpc(status: StatusCode) -> Response<Content> {
    let code = grpc_code(status).unwrap_or(grpc::UNKNOWN);
    let mut headers = grpc::status(code, &format!("the gate responds with {status}"));
    headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/grpc"));
    own(StatusCode::OK, headers)
}

/// Returns the target of a redirect. Bytes of the request that a URL cannot have are percent-encoded.
pub(super) fn location(fixed: &FixedResponse, uri: &Uri) -> Option<String> {
    let written = fixed.location.as_ref()?;
    let Some(base) = written.strip_suffix(FixedResponse::URI) else {
        return Some(written.clone());
    };
    let mut location = base.to_owned();
    let query = uri.query().into_iter().flat_map(|query| ["?", query]);
    for byte in uri.path().bytes().chain(query.flat_map(str::bytes)) {
        if byte.is_ascii_graphic() && !b"\"<>\\`{}".contains(&byte) {
            location.push(byte.into());
        } else {
            let _ = write!(location, "%{byte:02X}");
        }
    }
    Some(location)
}
