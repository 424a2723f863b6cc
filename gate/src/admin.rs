//! The admin port: metrics and health.

use std::{io::Cursor, sync::Arc};

use http::StatusCode;
use tokio::{
    io::{self, AsyncReadExt as _},
    time::timeout,
};

use crate::{
    parts::RunningGate,
    proxy::proxy_protocol,
    serving::{
        listen::{Closing, Listener, Stream},
        pages::{
            self, MAX_READERS, PROMETHEUS_TEXT, READ_TIMEOUT, Response, TEXT, long_page, response,
        },
    },
};

const PAGES: &str =
    "/metrics: for Prometheus\n/healthz: the process runs\n/readyz: it can take requests\n";

/// Serves until `closing`.
pub(crate) async fn serve(listener: Listener, parts: Arc<RunningGate>, closing: Closing) {
    let connection = |stream| connection(stream, parts.clone(), closing.clone());
    listener
        .serve(MAX_READERS, closing.clone(), connection)
        .await;
}

/// Serves one connection. Load balancers that use the PROXY protocol send its header in health checks too. No
/// page depends on the client's address, so every peer may send one.
async fn connection(stream: Stream, parts: Arc<RunningGate>, closing: Closing) {
    let (mut reader, writer) = io::split(stream);
    let start = tokio::select! {
        biased;
        start = timeout(READ_TIMEOUT, proxy_protocol::skip(&mut reader)) => start,
        () = closing.clone().begun() => return,
    };
    let Ok(Ok(start)) = start else { return };
    let stream = io::join(Cursor::new(start).chain(reader), writer);
    let answer = move |request: http::Request<_>| answer(request.uri().clone(), parts.clone());
    pages::connection(Box::new(stream), answer, closing).await;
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
