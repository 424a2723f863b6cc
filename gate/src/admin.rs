//! The admin port: metrics and health.

use std::sync::Arc;

use http::StatusCode;

use crate::{
    parts::RunningGate,
    serving::{
        listen::{Closing, Listener},
        pages::{self, MAX_READERS, PROMETHEUS_TEXT, Response, TEXT, long_page, response},
    },
};

const PAGES: &str =
    "/metrics: for Prometheus\n/healthz: the process runs\n/readyz: it can take requests\n";

/// Serves until `closing`.
pub(crate) async fn serve(listener: Listener, parts: Arc<RunningGate>, closing: Closing) {
    let answer = move |request: http::Request<_>| answer(request.uri().clone(), parts.clone());
    pages::serve(listener, MAX_READERS, closing, answer).await;
}

async fn answer(uri: http::Uri, parts: Arc<RunningGate>) -> Response {
    let (status, text) = match (uri.path(), parts.obstacle()) {
        ("/metrics", _) => return long_page(&parts, PROMETHEUS_TEXT, RunningGate::metrics).await,
        ("/healthz", _) | ("/readyz", None) => (StatusCode::OK, "ok\n".to_owned()),
        ("/readyz", Some(reason)) => (StatusCode::SERVICE_UNAVAILABLE, format!("{reason}\n")),
        ("/", _) => (StatusCode::OK, PAGES.to_owned()),
        _ => (StatusCode::NOT_FOUND, PAGES.to_owned()),
    };
    response(status, TEXT, text)
}
