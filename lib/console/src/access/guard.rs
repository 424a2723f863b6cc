//! Access control for HTTP: the access token, and a limit for the rate of requests.

use std::{
    sync::{Arc, Mutex, PoisonError},
    time::Instant,
};

use axum::{
    extract::{Request, State},
    http::{StatusCode, header},
    middleware::Next,
    response::{IntoResponse, Response},
};
use weir_tls::Security;

use super::{request_limiter::RequestLimiter, secret::Secret, session::Session};
use crate::frame::{Frame, Host};

/// Maximum number of requests a second from all clients, since creating the metrics takes milliseconds.
const MAX_REQUESTS_PER_SECOND: u32 = 50;
const BEARER: &str = "Bearer ";

/// The access settings.
#[derive(Clone, Debug, Default)]
pub struct AccessSettings {
    /// Plain text or TLS.
    pub security: Security,
    /// The access token; `None` if none is needed.
    pub token: Option<Secret>,
    /// True if a node's metrics need no access token.
    pub has_public_metrics: bool,
}

/// Checks the requests of a running server.
#[derive(Debug)]
pub struct AccessControl {
    pub(super) token: Option<Secret>,
    /// True if connections are encrypted.
    pub(super) is_private: bool,
    pub(super) session: Session,
    pub(super) host: Host,
    request_limiter: Mutex<RequestLimiter>,
}

impl AccessSettings {
    /// Begins to guard the server of a node or of a gate.
    #[must_use]
    pub fn begin(self, host: Host) -> Arc<AccessControl> {
        Arc::new(AccessControl {
            host,
            token: self.token,
            is_private: self.security.is_authenticated(),
            session: Session::begin(),
            request_limiter: Mutex::new(RequestLimiter::new(MAX_REQUESTS_PER_SECOND)),
        })
    }
}

impl AccessControl {
    /// Returns the frame of the pages behind this guard.
    #[must_use]
    pub const fn frame(&self) -> Frame {
        Frame {
            host: self.host,
            has_session: self.token.is_some(),
        }
    }

    /// Returns true if the request has the access token in its header.
    pub(super) fn has_token(&self, request: &Request) -> bool {
        let Some(token) = &self.token else {
            return true;
        };
        let shown = request.headers().get(header::AUTHORIZATION);
        let shown =
            shown.and_then(|value| str::from_utf8(value.as_bytes()).ok()?.strip_prefix(BEARER));
        shown.is_some_and(|shown| token.is(shown))
    }
}

/// Refuses requests without the access token.
pub async fn require_token(
    State(guard): State<Arc<AccessControl>>,
    request: Request,
    next: Next,
) -> Response {
    if guard.has_token(&request) {
        return next.run(request).await;
    }
    let challenge = [(header::WWW_AUTHENTICATE, "Bearer")];
    let text = "send `Authorization: Bearer TOKEN` with the first line of `[http] token_file`\n";
    (StatusCode::UNAUTHORIZED, challenge, text).into_response()
}

/// Refuses requests above the rate.
pub async fn limit_request_rate(
    State(guard): State<Arc<AccessControl>>,
    request: Request,
    next: Next,
) -> Response {
    let is_due = {
        // After a panic inside the lock, the count is slightly wrong at most.
        let request_limiter = guard.request_limiter.lock();
        let mut request_limiter = request_limiter.unwrap_or_else(PoisonError::into_inner);
        request_limiter.try_take(Instant::now())
    };
    if is_due {
        return next.run(request).await;
    }
    (StatusCode::TOO_MANY_REQUESTS, "too many requests\n").into_response()
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use axum::body::Body;

    use super::*;

    fn request(authorization: Option<&str>) -> Request {
        let builder = Request::builder().uri("/metrics");
        let builder = match authorization {
            Some(text) => builder.header(header::AUTHORIZATION, text),
            None => builder,
        };
        builder.body(Body::empty()).expect("a request")
    }

    #[test]
    fn requests_need_the_exact_token() {
        let token = Secret::new("correct horse battery staple");
        let guard = AccessSettings {
            security: Security::Plain,
            token: Some(token),
            has_public_metrics: false,
        };
        let printed = format!("{guard:?}");
        assert!(!printed.contains("horse"), "{printed}");
        let guard = guard.begin(Host::Node);
        let has_token = |text| guard.has_token(&request(text));
        assert!(has_token(Some("Bearer correct horse battery staple")));
        for wrong in [
            "Bearer correct horse battery stapl",
            "Bearer correct horse battery staple ",
            "Bearer Correct horse battery staple",
            "Bearer ",
            "correct horse battery staple",
            "Basic correct horse battery staple",
            "",
        ] {
            assert!(!has_token(Some(wrong)), "{wrong:?}");
        }
        assert!(!has_token(None));
        assert!(
            AccessSettings::default()
                .begin(Host::Node)
                .has_token(&request(None)),
            "on loopback"
        );
    }

    #[test]
    fn requests_above_the_rate_are_refused() {
        let mut request_limiter = RequestLimiter::new(MAX_REQUESTS_PER_SECOND);
        let begin = Instant::now();
        let millisecond = Duration::from_millis(1);
        let due = (0..10_000).filter(|at| request_limiter.try_take(begin + millisecond * *at));
        let due = due.count();
        assert!((549..=551).contains(&due), "{due} in 10 s");
    }
}
