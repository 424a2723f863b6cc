//! Cross-origin resource sharing.

use http::{
    HeaderMap, HeaderName, HeaderValue, Method, StatusCode,
    header::{
        ACCESS_CONTROL_ALLOW_CREDENTIALS, ACCESS_CONTROL_ALLOW_HEADERS,
        ACCESS_CONTROL_ALLOW_METHODS, ACCESS_CONTROL_ALLOW_ORIGIN, ACCESS_CONTROL_EXPOSE_HEADERS,
        ACCESS_CONTROL_MAX_AGE, ACCESS_CONTROL_REQUEST_HEADERS, ACCESS_CONTROL_REQUEST_METHOD,
        ORIGIN, VARY,
    },
    request::Parts,
};
use weir_admission::Reason;
use weir_model::requests::{Cors, Route};
use weir_routing::matches_origin;

use super::refusal::ErrorResponse;

/// The gate's own headers, which scripts may always read.
const EXPOSED: &str = "ratelimit, ratelimit-policy, retry-after, www-authenticate, x-request-id";
/// The same with `limit_headers = "x-ratelimit"`.
const EXPOSED_WITH_X_RATELIMIT: &str = "ratelimit, ratelimit-policy, retry-after, www-authenticate, \
    x-request-id, x-ratelimit-limit, x-ratelimit-remaining, x-ratelimit-reset";

/// Returns the method that a preflight asks for, if the request is one.
pub(super) fn asked_method(head: &Parts) -> Option<&str> {
    if head.method != Method::OPTIONS || !head.headers.contains_key(ORIGIN) {
        return None;
    }
    head.headers
        .get(ACCESS_CONTROL_REQUEST_METHOD)?
        .to_str()
        .ok()
}

/// Returns the headers that only the answer to a preflight has.
pub(super) fn preflight(cors: &Cors, asked: &HeaderMap) -> Result<HeaderMap, ErrorResponse> {
    if allowed(cors, asked.get(ORIGIN)).is_none() {
        return Err(ErrorResponse::new(StatusCode::FORBIDDEN, Reason::Origin)
            .because("this origin is not allowed"));
    }
    let mut headers = HeaderMap::new();
    for method in asked.get_all(ACCESS_CONTROL_REQUEST_METHOD) {
        headers.append(ACCESS_CONTROL_ALLOW_METHODS, method.clone());
    }
    match &cors.headers {
        Some(names) => append_list(&mut headers, ACCESS_CONTROL_ALLOW_HEADERS, names),
        None => {
            for names in asked.get_all(ACCESS_CONTROL_REQUEST_HEADERS) {
                headers.append(ACCESS_CONTROL_ALLOW_HEADERS, names.clone());
            }
        }
    }
    headers.insert(ACCESS_CONTROL_MAX_AGE, cors.max_age.as_secs().into());
    Ok(headers)
}

/// Replaces the service's permissions in an answer with those of the route.
pub(super) fn permit(route: &Route, origin: Option<&HeaderValue>, headers: &mut HeaderMap) {
    let Some(cors) = &route.cors else { return };
    headers.remove(ACCESS_CONTROL_ALLOW_ORIGIN);
    headers.remove(ACCESS_CONTROL_ALLOW_CREDENTIALS);
    headers.append(VARY, HeaderValue::from_static("Origin"));
    let Some(origin) = allowed(cors, origin) else {
        return;
    };
    headers.insert(ACCESS_CONTROL_ALLOW_ORIGIN, origin);
    if cors.allows_credentials {
        headers.insert(
            ACCESS_CONTROL_ALLOW_CREDENTIALS,
            HeaderValue::from_static("true"),
        );
    }
    let own = if route.limit_headers.has_x_ratelimit {
        EXPOSED_WITH_X_RATELIMIT
    } else {
        EXPOSED
    };
    headers.append(ACCESS_CONTROL_EXPOSE_HEADERS, HeaderValue::from_static(own));
    append_list(headers, ACCESS_CONTROL_EXPOSE_HEADERS, &cors.expose_headers);
}

/// Returns the value of `Access-Control-Allow-Origin`, if the origin is allowed.
fn allowed(cors: &Cors, origin: Option<&HeaderValue>) -> Option<HeaderValue> {
    let origin = origin?;
    if cors.origins.is_empty() {
        return Some(HeaderValue::from_static("*"));
    }
    cors.origins
        .iter()
        .any(|known| matches_origin(known, origin.as_bytes()))
        .then(|| origin.clone())
}

fn append_list(headers: &mut HeaderMap, name: HeaderName, list: &[String]) {
    if !list.is_empty()
        && let Ok(value) = list.join(", ").try_into()
    {
        headers.append(name, value);
    }
}
