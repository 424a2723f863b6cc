//! Forward authentication: another proxy asks whether it may forward a request.

use http::{HeaderMap, HeaderValue, Method, Response, Uri};
use weir_gate_core::routing::normalize_path;

use super::{answer::Content, head, headers::X_FORWARDED_HOST, refusal::Refusal, state::Exchange};

pub(super) const PATH: &str = "/weir/authorize";

/// The request about which a proxy asks.
pub(super) struct Question {
    method: Method,
    host: String,
    uri: Uri,
}

impl Question {
    pub(super) fn read(headers: &HeaderMap) -> Result<Self, Refusal> {
        Ok(Self {
            method: single(headers, "x-forwarded-method")?,
            host: single(headers, X_FORWARDED_HOST.as_str())?,
            uri: single(headers, "x-forwarded-uri")?,
        })
    }

    /// Decides as for a request of the gate's own. The answer has the headers that the route sets.
    pub(super) async fn decide(
        self,
        exchange: &mut Exchange,
        headers: &mut HeaderMap,
    ) -> Result<Response<Content>, Refusal> {
        let Self { method, host, uri } = &self;
        exchange.log_target(method, host, uri);
        let policy = exchange.policy()?;
        let route = head::check_method(method.as_str()).and_then(|()| {
            let path = normalize_path(uri.path()).map_err(Refusal::malformed)?;
            exchange.take_route(policy.table.find(host, method.as_str(), &path))
        });
        let arrival = exchange.arrival(route.as_ref().ok().copied(), headers);
        let decision = policy.rules.authorize(arrival).await;
        exchange.take_decision(decision)?;
        route?;
        let mut response = Response::new(Content::default());
        exchange.pass.set_request_headers(response.headers_mut());
        Ok(response)
    }
}

/// Parses a header. If it has several lines, one of them may be the client's.
fn single<T: std::str::FromStr>(headers: &HeaderMap, name: &str) -> Result<T, Refusal> {
    let mut lines = headers.get_all(name).into_iter().map(HeaderValue::as_bytes);
    let only = lines.next().filter(|_| lines.next().is_none());
    let parsed = only.and_then(|line| str::from_utf8(line).ok()?.parse().ok());
    parsed.ok_or_else(|| Refusal::malformed(format!("the proxy must send one valid {name}")))
}
