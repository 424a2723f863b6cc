//! The console's part of the admin port.

use std::sync::Arc;

use axum::{Router, middleware, response::Redirect, routing::get};
use http::{HeaderValue, Request, StatusCode, header};
use http_body_util::{BodyExt as _, Full};
use hyper::body::Incoming;
use tokio::time::timeout;
use tower::ServiceExt as _;
use weir_console::{
    Host, UPDATE_PERIOD,
    access::{self, AccessSettings, Secret},
};
use weir_serving::pages::{READ_TIMEOUT, Response, TEXT, response};

use super::source::GateSource;
use crate::parts::RunningGate;

/// The path of the page that a user opens first.
pub(crate) const FIRST_PAGE: &str = "/requests";
/// The headers by which a proxy on this host shows that it relays another client.
const RELAY_HEADERS: [&str; 4] = ["forwarded", "via", "x-forwarded-for", "x-real-ip"];

#[derive(Clone)]
pub(crate) struct Console {
    router: Router,
    has_token: bool,
}

impl Console {
    /// Starts the console. It responds to unknown paths with the text `not_found`.
    pub(crate) fn start(
        parts: Arc<RunningGate>,
        token: Option<Secret>,
        not_found: &'static str,
    ) -> Self {
        let has_token = token.is_some();
        let guard = AccessSettings {
            token,
            ..AccessSettings::default()
        }
        .begin(Host::Gate);
        let own = Router::new().route("/", get(async || Redirect::to(FIRST_PAGE)));
        let router = weir_console::routes(GateSource::start(parts), own, &guard, UPDATE_PERIOD)
            .layer(middleware::from_fn_with_state(
                guard,
                access::limit_request_rate,
            ))
            .fallback(move || async move { (StatusCode::NOT_FOUND, not_found) });
        Self { router, has_token }
    }

    /// Responds to a request. `is_local` is true if its connection comes straight from a loopback address.
    pub(crate) async fn respond(self, request: Request<Incoming>, is_local: bool) -> Response {
        let is_relayed = RELAY_HEADERS
            .iter()
            .any(|name| request.headers().contains_key(*name));
        let mut reply = if self.has_token || is_local && !is_relayed {
            let page = timeout(READ_TIMEOUT, self.page(request))
                .await
                .ok()
                .flatten();
            page.unwrap_or_else(|| response(StatusCode::REQUEST_TIMEOUT, TEXT, ""))
        } else {
            response(
                StatusCode::FORBIDDEN,
                TEXT,
                "the console serves only this host; use an SSH tunnel, or set `[admin] token_file`\n",
            )
        };
        // The idle connections of a few browsers would otherwise leave no room for health checks.
        reply
            .headers_mut()
            .insert(header::CONNECTION, HeaderValue::from_static("close"));
        reply
    }

    async fn page(self, request: Request<Incoming>) -> Option<Response> {
        let Ok(page) = self.router.oneshot(request).await;
        let (head, body) = page.into_parts();
        Some(Response::from_parts(
            head,
            Full::new(body.collect().await.ok()?.to_bytes()),
        ))
    }
}
