//! The HTTP ports: health and `/json`, debugging, and Prometheus.

use std::sync::Arc;

use http::{Method, Request, StatusCode};
use http_body_util::{BodyExt as _, Limited};
use hyper::body::Incoming;
use tokio::time::timeout;
use weir_serving::{
    listen::{Closing, Listener},
    pages::{
        self, MAX_READERS, PROMETHEUS_TEXT, READ_TIMEOUT, Response, TEXT, long_page, response,
    },
};

use crate::{
    grpc::MAX_REQUEST_BYTES, json, metrics::settings::Prometheus, service::Service,
    wire::ratelimit::Code,
};

/// Maximum number of connections for `/json`. Further ones wait.
const MAX_CLIENTS: usize = 4_096;

const DEBUG_PAGES: &str = "/rlconfig: the limits in force\n/stats: all metrics\n";

/// The pages of a port.
#[derive(Clone, Debug)]
pub(crate) enum Pages {
    Public,
    Debug,
    Prometheus(Arc<Prometheus>),
}

/// Serves until `closing`, and then until all requests are answered.
pub(crate) async fn serve(
    listener: Listener,
    pages: Pages,
    service: Arc<Service>,
    closing: Closing,
) {
    let most = match pages {
        Pages::Public => MAX_CLIENTS,
        Pages::Debug | Pages::Prometheus(_) => MAX_READERS,
    };
    let answer = move |request| {
        let (pages, service) = (pages.clone(), service.clone());
        async move { answer(request, &pages, &service).await }
    };
    pages::serve(listener, most, closing, answer).await;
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
        (Pages::Prometheus(prometheus), path) if path == prometheus.path => {
            let prometheus = prometheus.clone();
            let page = move |service: &Service| prometheus.page(&service.snapshot());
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
