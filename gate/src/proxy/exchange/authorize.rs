//! Forward authentication: another proxy asks whether it may forward a request.

use http::{HeaderMap, HeaderName, HeaderValue, Method, Response, StatusCode, Uri};
use weir_gate_core::routing::{is_misleading, normalize_path};
use weir_model::requests::HeaderPart;

use super::{answer::Content, head, headers::X_FORWARDED_HOST, refusal::Refusal, state::Exchange};
use crate::proxy::policy::Policy;

pub(super) const PATH: &str = "/weir/authorize";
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

/// The request about which a proxy asks.
pub(super) struct Question {
    method: Method,
    host: String,
    uri: Uri,
    /// True if the service, which gets the target unchanged, may read another path than the gate.
    is_misleading: bool,
}

impl Question {
    pub(super) fn read(headers: &HeaderMap) -> Result<Self, Refusal> {
        Ok(Self {
            method: single(headers, "x-forwarded-method")?,
            host: single(headers, X_FORWARDED_HOST.as_str())?,
            uri: single(headers, "x-forwarded-uri")?,
            is_misleading: is_misleading(&single::<String>(headers, "x-forwarded-uri")?),
        })
    }

    /// Decides as for a request of the gate's own. The answer has the headers that the route sets,
    /// except secrets: a trusted proxy may also relay a client's own question.
    pub(super) async fn decide(
        self,
        exchange: &mut Exchange,
        headers: &mut HeaderMap,
    ) -> Result<Response<Content>, Refusal> {
        let Self {
            method, host, uri, ..
        } = &self;
        exchange.log_target(method, host, uri);
        let policy = exchange.policy()?;
        let route = head::check_method(method.as_str()).and_then(|()| {
            let path = normalize_path(uri.path()).map_err(Refusal::malformed)?;
            exchange.take_route(policy.table.find(host, method.as_str(), &path))
        });
        let mut target = uri.clone();
        let arrival = exchange.arrival(route.as_ref().ok().copied(), &mut target, headers);
        let decision = policy.rules.authorize(arrival).await;
        exchange.take_decision(decision, method, uri)?;
        let route = &policy.requests.routes[route?];
        if let Some(detail) = self.ambiguity(&policy, headers) {
            exchange.pass.refund();
            // nginx would turn 400 into 500.
            return Err(Refusal::new(StatusCode::FORBIDDEN, "malformed").because(detail));
        }
        let mut response = Response::new(Content::default());
        exchange.pass.set_request_headers(response.headers_mut());
        for (name, parts) in &route.request_headers.set {
            if may_be_secret(name, parts) {
                response.headers_mut().remove(name);
            }
        }
        Ok(response)
    }

    /// Names a part of the request that the gate would correct, and that the proxy may forward.
    fn ambiguity(&self, policy: &Policy, headers: &HeaderMap) -> Option<&'static str> {
        if self.is_misleading {
            return Some("the path is not in its normal form");
        }
        let names = headers.keys().map(HeaderName::as_str);
        let mut aliases = names.filter(|name| name.contains('_'));
        aliases
            .any(|name| {
                name.replace('_', "-")
                    .parse()
                    .is_ok_and(|name: HeaderName| policy.reserved.contains(&name))
            })
            .then_some("a header with \"_\" stands for one that a route sets")
    }
}

/// Returns false if the fixed text of a header is only punctuation, or a short label.
fn may_be_secret(name: &str, parts: &[HeaderPart]) -> bool {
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
fn single<T: std::str::FromStr>(headers: &HeaderMap, name: &str) -> Result<T, Refusal> {
    let mut lines = headers.get_all(name).into_iter().map(HeaderValue::as_bytes);
    let only = lines.next().filter(|_| lines.next().is_none());
    let parsed = only.and_then(|line| str::from_utf8(line).ok()?.parse().ok());
    parsed.ok_or_else(|| Refusal::malformed(format!("the proxy must send one valid {name}")))
}
