//! A server of HTTP/1 for short pages.

use std::{convert::Infallible, pin::pin, sync::Arc, time::Duration};

use bytes::Bytes;
use futures::FutureExt as _;
use http::{HeaderValue, Request, StatusCode, header::CONTENT_TYPE};
use http_body_util::Full;
use hyper::{body::Incoming, server::conn::http1, service::service_fn};
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::task::spawn_blocking;

use crate::listen::{Closing, Listener, Stream};

/// Maximum number of connections on a port whose pages are expensive. Further ones wait.
pub const MAX_READERS: usize = 32;
/// Time limit for the head of the next request, and for its body. Then the connection is closed.
pub const READ_TIMEOUT: Duration = Duration::from_secs(75);

/// The media type of plain text.
pub const TEXT: &str = "text/plain; charset=utf-8";
/// The media type of metrics.
pub const PROMETHEUS_TEXT: &str = "text/plain; version=0.0.4; charset=utf-8";

/// A response whose body is in memory.
pub type Response = http::Response<Full<Bytes>>;

/// Serves `most` connections at once until `closing`, and then until all requests are answered.
pub async fn serve<F: Future<Output = Response> + Send + 'static>(
    listener: Listener,
    most: usize,
    closing: Closing,
    answer: impl Fn(Request<Incoming>) -> F + Clone + Send + Sync + 'static,
) {
    let connection = |stream| connection(stream, answer.clone(), closing.clone());
    listener.serve(most, closing.clone(), connection).await;
}

/// Serves one connection until it ends, or until its last request after `closing`.
pub async fn connection<F: Future<Output = Response>>(
    stream: Stream,
    answer: impl Fn(Request<Incoming>) -> F,
    closing: Closing,
) {
    let answer = service_fn(move |request| answer(request).map(Ok::<_, Infallible>));
    let mut connection = pin!(
        http1::Builder::new()
            .timer(TokioTimer::new())
            .header_read_timeout(READ_TIMEOUT)
            .serve_connection(TokioIo::new(stream), answer)
    );
    // An error only concerns the client that caused it.
    tokio::select! {
        _ = &mut connection => return,
        () = closing.begun() => connection.as_mut().graceful_shutdown(),
    }
    let _ = connection.await;
}

/// Formats a page on another thread, so that no call waits for it.
pub async fn long_page<S: Send + Sync + 'static>(
    source: &Arc<S>,
    content_type: &'static str,
    page: impl FnOnce(&S) -> String + Send + 'static,
) -> Response {
    let source = source.clone();
    match spawn_blocking(move || page(&source)).await {
        Ok(page) => response(StatusCode::OK, content_type, page),
        Err(error) => response(StatusCode::INTERNAL_SERVER_ERROR, TEXT, error.to_string()),
    }
}

/// Returns a response with this status and body.
pub fn response(
    status: StatusCode,
    content_type: &'static str,
    body: impl Into<Bytes>,
) -> Response {
    let mut response = Response::new(Full::new(body.into()));
    *response.status_mut() = status;
    let content_type = HeaderValue::from_static(content_type);
    response.headers_mut().insert(CONTENT_TYPE, content_type);
    response
}
