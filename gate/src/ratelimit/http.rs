//! The HTTP ports: health and `/json`, debugging, and Prometheus.

use std::{convert::Infallible, pin::pin, sync::Arc, time::Duration};

use bytes::Bytes;
use http::{HeaderValue, Method, Request, StatusCode, header::CONTENT_TYPE};
use http_body_util::{BodyExt as _, Full, Limited};
use hyper::{body::Incoming, server::conn::http1, service::service_fn};
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::{task::spawn_blocking, time::timeout};

use super::{
    Service,
    grpc::MAX_REQUEST_BYTES,
    json,
    listen::{Closing, Listener, Stream},
    metrics::prometheus,
    wire::ratelimit::Code,
};

/// Maximum number of connections for `/json`. Further ones wait.
const MAX_CLIENTS: usize = 4_096;
/// Maximum number of connections on the other ports, whose pages are expensive. Further ones wait.
const MAX_READERS: usize = 32;
/// Time limit for the head of the next request, and for its body. Then the connection is closed.
const READ_TIMEOUT: Duration = Duration::from_secs(75);

const TEXT: &str = "text/plain; charset=utf-8";
const PROMETHEUS_TEXT: &str = "text/plain; version=0.0.4; charset=utf-8";
const DEBUG_PAGES: &str = "/rlconfig: the limits in force\n/stats: all metrics\n";

type Response = http::Response<Full<Bytes>>;

/// The pages of a port.
#[derive(Clone, Debug)]
pub(super) enum Pages {
    Public,
    Debug,
    Prometheus {
        path: Arc<str>,
        in_milliseconds: bool,
    },
}

/// Serves until `closing`, and then until all requests are answered.
pub(super) async fn serve(
    listener: Listener,
    pages: Pages,
    service: Arc<Service>,
    closing: Closing,
) {
    let most = match pages {
        Pages::Public => MAX_CLIENTS,
        Pages::Debug | Pages::Prometheus { .. } => MAX_READERS,
    };
    let connection = |stream| connection(stream, pages.clone(), service.clone(), closing.clone());
    listener.serve(most, closing.clone(), connection).await;
}

async fn connection(stream: Stream, pages: Pages, service: Arc<Service>, closing: Closing) {
    let answer = service_fn(|request| async {
        Ok::<_, Infallible>(answer(request, &pages, &service).await)
    });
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

async fn answer(request: Request<Incoming>, pages: &Pages, service: &Arc<Service>) -> Response {
    match (pages, request.uri().path()) {
        (Pages::Public, "/healthcheck") if service.health().is_serving() => {
            response(StatusCode::OK, TEXT, "OK")
        }
        (Pages::Public, "/healthcheck") => response(StatusCode::INTERNAL_SERVER_ERROR, TEXT, ""),
        (Pages::Public, "/json") => match decide(request, service).await {
            Ok(response) => response,
            Err(message) => response(StatusCode::BAD_REQUEST, TEXT, message + "\n"),
        },
        (Pages::Debug, "/") => response(StatusCode::OK, TEXT, DEBUG_PAGES),
        (Pages::Debug, "/rlconfig") => long_page(service, TEXT, Service::listing).await,
        (Pages::Debug, "/stats") => long_page(service, TEXT, stats).await,
        (
            &Pages::Prometheus {
                ref path,
                in_milliseconds,
            },
            asked,
        ) if asked == &**path => {
            let page =
                move |service: &Service| prometheus::format(&service.snapshot(), in_milliseconds);
            long_page(service, PROMETHEUS_TEXT, page).await
        }
        _ => response(StatusCode::NOT_FOUND, TEXT, "404 page not found\n"),
    }
}

async fn decide(request: Request<Incoming>, service: &Service) -> Result<Response, String> {
    let is_post = request.method() == Method::POST;
    let body = Limited::new(request.into_body(), MAX_REQUEST_BYTES).collect();
    let body = match timeout(READ_TIMEOUT, body).await {
        Ok(Ok(body)) => body.to_bytes(),
        _ => {
            return Err(format!(
                "the body is incomplete, or larger than {MAX_REQUEST_BYTES} bytes"
            ));
        }
    };
    if body.is_empty() && !is_post {
        return Err("expected a POST with the request as JSON".to_owned());
    }
    let request = json::request(&body).map_err(|error| format!("invalid JSON: {error}"))?;
    let answer = service.decide(&request).await;
    let answer = answer.map_err(|error| error.to_string())?;
    let status = match answer.overall_code() {
        Code::Ok => StatusCode::OK,
        Code::OverLimit => StatusCode::TOO_MANY_REQUESTS,
        Code::Unknown => StatusCode::INTERNAL_SERVER_ERROR,
    };
    let body = json::response(&answer).to_string();
    Ok(response(status, "application/json", body))
}

fn stats(service: &Service) -> String {
    let snapshot = service.snapshot();
    let all = snapshot.counters().into_iter().chain(snapshot.gauges());
    all.map(|(name, value)| format!("{name}: {value}\n"))
        .collect()
}

/// Formats a page on another thread, so that no call waits for it.
async fn long_page(
    service: &Arc<Service>,
    content_type: &'static str,
    page: impl FnOnce(&Service) -> String + Send + 'static,
) -> Response {
    let service = service.clone();
    match spawn_blocking(move || page(&service)).await {
        Ok(page) => response(StatusCode::OK, content_type, page),
        Err(error) => response(StatusCode::INTERNAL_SERVER_ERROR, TEXT, error.to_string()),
    }
}

fn response(status: StatusCode, content_type: &'static str, body: impl Into<Bytes>) -> Response {
    let mut response = Response::new(Full::new(body.into()));
    *response.status_mut() = status;
    let content_type = HeaderValue::from_static(content_type);
    response.headers_mut().insert(CONTENT_TYPE, content_type);
    response
}
