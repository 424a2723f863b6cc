//! Forward authentication: another proxy asks whether it may forward a request.

use http::{HeaderMap, HeaderName, HeaderValue, Response, StatusCode, Uri, request::Parts};
use tracing::warn;
use weir_admission::Reason;
use weir_fields::{is_alike, overriding_methods, with_dashes};
use weir_model::requests::{Handler, HeaderPart, Route};
use weir_routing::is_misleading;

use super::{
    answer::Content,
    decision::{self, Admitted, Forwarder, rewrite},
    head::{INVALID_HOST, is_host_of},
    refusal::ErrorResponse,
    respond,
    state::Exchange,
};
use crate::{headers::X_FORWARDED_HOST, policy::Policy};

pub(super) const PATH: &str = "/weir/authorize";
const OTHER_SPELLING: &str = "a header is another spelling of one that the gate sets or checks";
/// Parts of the names of headers that carry credentials.
const CREDENTIAL_WORDS: [&str; 10] = [
    "auth",
    "cookie",
    "credential",
    "jwt",
    "key",
    "pass",
    "secret",
    "session",
    "sign",
    "token",
];
/// Maximum number of fixed letters and digits in a header of the answer. More may be a secret.
const MAX_LABEL_CHARACTERS: usize = 15;

/// Decides about the request that a subrequest describes. The response has the headers that the route
/// sets, except secrets: the proxy may also relay a client's own subrequest.
pub(super) async fn decide(
    exchange: &mut Exchange,
    head: &mut Parts,
) -> Result<Response<Content>, ErrorResponse> {
    let own_method = head.method.clone();
    exchange.log_flag("is_subrequest");
    let (host, target) =
        describe(head).inspect_err(|_| exchange.log_target(&own_method, "", &head.uri))?;
    let is_valid = is_host_of(host.as_bytes(), &head.uri);
    exchange.log_target(&head.method, if is_valid { &host } else { "" }, &head.uri);
    if !is_valid {
        return Err(ambiguous(INVALID_HOST));
    }
    let target = without_origin(&target, &head.uri);
    let policy = exchange.policy()?;
    let listed = &policy.trusted_headers;
    if !listed.is_empty() && head.headers.keys().any(|name| listed.is_imitated_by(name)) {
        return Err(ambiguous(OTHER_SPELLING));
    }

    // Limits must not read these. The proxy forwards them, so they count as spellings afterwards.
    let unlisted = policy.unlisted_headers.take(&mut head.headers);
    let admitted = decision::admit(exchange, &policy, &host, head, Forwarder::Other).await?;
    unlisted.put_back(&mut head.headers);
    if let Some(detail) = ambiguity(&policy, exchange.route(), &host, target, head) {
        exchange.pass.refund();
        return Err(ambiguous(detail));
    }
    let headers = match admitted {
        // WordPress accepts an overriding method with any real one.
        Admitted::Options(_) if !overriding_methods(&head.headers, &head.uri).is_empty() => {
            return Err(ambiguous("a request for options names another method"));
        }
        Admitted::Options(headers) => check_preflight(exchange).map(|()| *headers)?,
        Admitted::Forward(index, _) => {
            let route = &policy.requests.routes[index];
            if let Handler::Respond(fixed) = &route.handler {
                return unless_permission(respond::response(fixed, &own_method, &head.uri));
            }
            let mut headers = HeaderMap::new();
            exchange.set_route_headers(&policy.headers[index], &head.uri, &mut headers)?;
            for (name, parts) in &route.request_headers.set {
                if may_be_secret(name, parts) {
                    headers.remove(name);
                }
            }
            headers
        }
    };
    exchange.is_permission = true;
    Ok(decision::own(StatusCode::OK, headers))
}

/// Logs the key that a peer lacks, whose subrequest gets 404.
#[cold]
pub(super) fn warn_of_unlisted(exchange: &Exchange) {
    let client = &exchange.client;
    if client.worker.subrequest_warning.claim(exchange.begun) {
        let peer = client.peer.address;
        let length = if peer.is_ipv4() { 32 } else { 128 };
        warn!(
            "{peer} may not ask {PATH}, and gets 404; if it is your proxy for forward authentication, and relays no client's \
             request for this path, add `forward_auth = [\"{peer}/{length}\"]` to [client] of the gate file"
        );
    }
}

/// Gives a subrequest the method and the target that it describes. Returns the host, and that target as it was sent.
fn describe(head: &mut Parts) -> Result<(String, String), ErrorResponse> {
    head.method = single(&head.headers, "x-forwarded-method")?;
    let host: String = single(&head.headers, X_FORWARDED_HOST.as_str())?;
    let target: String = single(&head.headers, "x-forwarded-uri")?;
    // Other proxies accept these characters, and the parser of URIs does not.
    let encoded = target
        .replace('"', "%22")
        .replace('<', "%3C")
        .replace('>', "%3E");
    head.uri = encoded.parse().map_err(|_| invalid("x-forwarded-uri"))?;
    Ok((host, target))
}

/// Returns a fixed response, unless the proxy would take it for a permission to forward the request.
fn unless_permission(response: Response<Content>) -> Result<Response<Content>, ErrorResponse> {
    if response.status().is_success() {
        return Err(fixed_response());
    }
    Ok(response)
}

/// Refuses a preflight that must not reach the service. The gate would respond itself, but the proxy forwards it.
fn check_preflight(exchange: &Exchange) -> Result<(), ErrorResponse> {
    match exchange.route() {
        Some(route) if !route.admits_address(exchange.address) => {
            Err(weir_admission::Refusal::OUTSIDER.into())
        }
        Some(route) if route.service().is_none() => Err(fixed_response()),
        _ => Ok(()),
    }
}

fn fixed_response() -> ErrorResponse {
    ErrorResponse::new(StatusCode::FORBIDDEN, Reason::FixedResponse)
        .because("the route has a fixed response, which only the gate can send")
}

/// Names a part of the request that the gate would correct, and that the proxy may forward.
fn ambiguity(
    policy: &Policy,
    route: Option<&Route>,
    host: &str,
    target: &str,
    head: &Parts,
) -> Option<&'static str> {
    let path = target.split('?').next().unwrap_or_default();
    let is_guarded = |route| {
        policy
            .table
            .is_guarded_literally(&policy.requests, host, head.method.as_str(), path, route)
    };
    if is_misleading(target) || route.is_some_and(is_guarded) {
        return Some("the path is not in its normal form");
    }
    let set = route.map_or(&[][..], |route| &route.request_headers.set);
    // The proxy replaces a header only in the spelling that the route has.
    let is_forged = |name: &HeaderName| {
        let meant = with_dashes(name.as_str());
        let reserved = policy.reserved.get(meant.as_ref().unwrap_or(name));
        let mut own = set.iter().map(|(own, _)| own).chain(reserved);
        own.any(|own| is_alike(own, name.as_str()) && (meant.is_some() || own != name.as_str()))
            || rewrite::stands_for_credential(policy, name)
    };
    head.headers.keys().any(is_forged).then_some(OTHER_SPELLING)
}

/// Returns the refusal of a request that a service could read otherwise. nginx would turn 400 into 500.
fn ambiguous(detail: &str) -> ErrorResponse {
    ErrorResponse::new(StatusCode::FORBIDDEN, Reason::Malformed).because(detail)
}

/// Returns a target from its path on. `parsed` is the same target.
fn without_origin<'a>(target: &'a str, parsed: &Uri) -> &'a str {
    let origin = parsed.scheme_str().zip(parsed.authority());
    let length = origin.map_or(0, |(scheme, host)| {
        scheme.len() + "://".len() + host.as_str().len()
    });
    target.get(length..).unwrap_or(target)
}

/// Returns false if a header names no secret, and its fixed text is only punctuation, or a short label.
fn may_be_secret(name: &str, parts: &[HeaderPart]) -> bool {
    if parts.iter().any(|part| part.secret().is_some()) {
        return true;
    }
    let fixed = parts.iter().map(|part| match part {
        HeaderPart::Text(text) => text.bytes().filter(u8::is_ascii_alphanumeric).count(),
        _ => 0,
    });
    let is_credential = CREDENTIAL_WORDS.iter().any(|word| name.contains(word));
    fixed.sum::<usize>()
        > if is_credential {
            0
        } else {
            MAX_LABEL_CHARACTERS
        }
}

/// Parses a header. If it has several lines, one of them may be the client's.
fn single<T: std::str::FromStr>(headers: &HeaderMap, name: &str) -> Result<T, ErrorResponse> {
    let mut lines = headers.get_all(name).into_iter().map(HeaderValue::as_bytes);
    let only = lines.next().filter(|_| lines.next().is_none());
    let parsed = only.and_then(|line| str::from_utf8(line).ok()?.parse().ok());
    parsed.ok_or_else(|| invalid(name))
}

fn invalid(name: &str) -> ErrorResponse {
    ErrorResponse::malformed(format!("the proxy must send one valid {name}"))
}
