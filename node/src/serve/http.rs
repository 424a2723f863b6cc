//! The HTTP server: `GET /metrics`, `/healthz`, `/readyz`, the console, and FleetLock.

pub(super) mod incoming;

use std::time::Duration;

use axum::{
    Router,
    extract::State,
    http::{StatusCode, header},
    middleware,
    response::IntoResponse,
    routing::get,
};
use tokio::net::TcpListener;

pub use weir_console::access::{AccessSettings, Secret};
use weir_console::{Host, UPDATE_PERIOD, access};
use weir_coord::grpc::Security;

pub use super::console::Stores;
use super::{
    admin::AdminService,
    console,
    locks::{LocksService, fleetlock},
};
use crate::rpc::{DaemonRequest, RequestSender, ask};
use incoming::{ConnectionEnd, Incoming};

/// The media type of the Prometheus text format.
const PROMETHEUS_TEXT: &str = "text/plain; version=0.0.4; charset=utf-8";

/// Serves until the listener fails. If another node leads, the console's data comes from there, through a
/// connection with the security of `fleet`. FleetLock is served if `locks` is given.
///
/// # Errors
///
/// The error of the listener.
pub async fn serve(
    listener: TcpListener,
    guard: AccessSettings,
    request_sender: RequestSender,
    fleet: Security,
    locks: Option<LocksService>,
    stores: Stores,
) -> std::io::Result<()> {
    serve_each(
        listener,
        guard,
        request_sender,
        fleet,
        locks,
        stores,
        UPDATE_PERIOD,
    )
    .await
}

/// As [`serve`], with another time between the console's updates, for tests.
///
/// # Errors
///
/// Those of [`serve`].
#[doc(hidden)]
pub async fn serve_each(
    listener: TcpListener,
    guard: AccessSettings,
    request_sender: RequestSender,
    fleet: Security,
    locks: Option<LocksService>,
    stores: Stores,
    period: Duration,
) -> std::io::Result<()> {
    let incoming = Incoming::new(listener, guard.security.clone())?;
    let router = router(guard, request_sender, fleet, locks, stores, period);
    let service = router.into_make_service_with_connect_info::<ConnectionEnd>();
    axum::serve(incoming, service).await
}

fn router(
    guard: AccessSettings,
    request_sender: RequestSender,
    fleet: Security,
    locks: Option<LocksService>,
    stores: Stores,
    period: Duration,
) -> Router {
    let has_public_metrics = guard.has_public_metrics;
    let guard = guard.begin(Host::Node);
    let service = AdminService::new(request_sender.clone(), fleet);
    let console = console::routes(&guard, service, request_sender.clone(), stores, period);
    let mut monitoring = Router::new().route("/metrics", get(metrics));
    if !has_public_metrics {
        let token = middleware::from_fn_with_state(guard.clone(), access::require_token);
        monitoring = monitoring.route_layer(token);
    }
    // Health checks work without the token.
    monitoring
        .route("/healthz", get(health))
        .route("/readyz", get(readiness))
        .with_state(request_sender)
        .merge(console)
        .merge(locks.map(fleetlock::routes).unwrap_or_default())
        .layer(middleware::from_fn_with_state(
            guard,
            access::limit_request_rate,
        ))
}

async fn metrics(State(request_sender): State<RequestSender>) -> impl IntoResponse {
    match ask(request_sender, DaemonRequest::Metrics).await {
        Some(text) => (
            StatusCode::OK,
            [(header::CONTENT_TYPE, PROMETHEUS_TEXT)],
            text,
        ),
        None => (
            StatusCode::SERVICE_UNAVAILABLE,
            [(header::CONTENT_TYPE, "text/plain")],
            "the daemon does not answer\n".to_owned(),
        ),
    }
}

/// Replies that the daemon is healthy if its loop runs. The state of the fleet does not matter; `weir status`
/// shows it.
async fn health(State(request_sender): State<RequestSender>) -> impl IntoResponse {
    match ask(request_sender, DaemonRequest::Alive).await {
        Some(_) => (StatusCode::OK, "ok\n"),
        None => (
            StatusCode::SERVICE_UNAVAILABLE,
            "the daemon does not answer\n",
        ),
    }
}

/// Replies that the daemon is ready if it enforces a policy and has a grant, or is alone.
async fn readiness(State(request_sender): State<RequestSender>) -> impl IntoResponse {
    match ask(request_sender, DaemonRequest::Ready).await {
        Some(Ok(())) => (StatusCode::OK, "ready\n"),
        Some(Err(reason)) => (StatusCode::SERVICE_UNAVAILABLE, reason),
        None => (
            StatusCode::SERVICE_UNAVAILABLE,
            "the daemon does not answer\n",
        ),
    }
}
