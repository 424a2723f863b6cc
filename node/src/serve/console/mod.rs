//! The console: web pages with the same data as `weir top`. They cannot change anything.

mod effect_chart;
mod experiments;
pub(super) mod feed;
mod files;
pub(super) mod page;
mod requests;
mod snapshot;
mod topic;

use std::{sync::Arc, time::Duration};

use axum::{
    Router,
    body::Body,
    extract::{ConnectInfo, DefaultBodyLimit, FromRef, Path, State},
    http::{HeaderValue, StatusCode, header},
    middleware,
    response::{IntoResponse, Response},
    routing::{get, post},
};
use maud::Markup;
use tokio::{sync::Mutex, time::Instant};
use tonic::Request;
use weir_proto::{
    admin::v1::{HistoryRequest, admin_server::Admin as _},
    gate::v1::FiguresQuestion,
};

use super::{
    admin::AdminService,
    figures,
    http::{guard::AccessControl, incoming::ConnectionEnd, login},
    request::{DaemonRequest, RequestSender, TimeLine, ask},
};
use feed::Feed;
use page::{AccessMode, PageSubject};
use topic::Topic;

/// Maximum size of a submitted form, which only has a token.
const MAX_FORM_BYTES: usize = 4_096;
/// The content security policy: no external or inline content, and no frames.
const CONTENT_SECURITY_POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; \
                      connect-src 'self'; form-action 'self'; base-uri 'none'; frame-ancestors 'none'";
const EVENT_STREAM: &str = "text/event-stream; charset=utf-8";

#[derive(Clone, Debug)]
struct Console {
    guard: Arc<AccessControl>,
    feed: Arc<Feed>,
    service: AdminService,
    request_sender: RequestSender,
    period: Duration,
    requests: KeptContent,
    experiments: KeptContent,
}

/// The content of a page, with the time at which it is out of date.
#[derive(Clone, Debug, Default)]
struct KeptContent(Arc<Mutex<Option<(Instant, Markup)>>>);

impl KeptContent {
    /// Returns the content. It is made at most once in each period, however many pages are open.
    async fn or_make(&self, period: Duration, make: impl Future<Output = Markup>) -> Markup {
        let mut kept = self.0.lock().await;
        if let Some((_, content)) = kept.as_ref().filter(|(until, _)| Instant::now() < *until) {
            return content.clone();
        }
        let content = make.await;
        *kept = Some((Instant::now() + period, content.clone()));
        content
    }
}

impl FromRef<Console> for Arc<AccessControl> {
    fn from_ref(console: &Console) -> Self {
        console.guard.clone()
    }
}

impl FromRef<Console> for AccessMode {
    fn from_ref(console: &Console) -> Self {
        console.guard.access_mode()
    }
}

/// Returns the routes of the console. Pages get new data every `period`.
pub(super) fn routes(
    guard: &Arc<AccessControl>,
    service: AdminService,
    request_sender: RequestSender,
    period: Duration,
) -> Router {
    let console = Console {
        guard: guard.clone(),
        feed: Feed::new(service.clone(), period),
        service,
        request_sender,
        period,
        requests: KeptContent::default(),
        experiments: KeptContent::default(),
    };
    Router::new()
        .route("/", get(limits))
        .route("/nodes", get(nodes))
        .route("/limits/{name}", get(limit))
        .route("/nodes/{name}", get(node))
        .route("/requests", get(requests))
        .route("/experiments", get(experiments))
        .route("/changes", get(changes))
        .route("/events", get(fleet_events))
        .route("/events/limits/{name}", get(limit_events))
        .route("/events/nodes/{name}", get(node_events))
        .route("/past/{name}", get(past))
        // The routes above need the token.
        .route_layer(middleware::from_fn_with_state(
            guard.clone(),
            login::require_session,
        ))
        .route("/login", get(login::form).post(login::log_in))
        .route("/logout", post(login::log_out))
        .route("/static/{version}/{file}", get(files::file))
        .layer(DefaultBodyLimit::max(MAX_FORM_BYTES))
        .layer(middleware::map_response(add_security_headers))
        .with_state(console)
}

/// Adds the security headers to a response.
async fn add_security_headers(mut response: Response) -> Response {
    let headers = response.headers_mut();
    for (name, value) in [
        (header::CONTENT_SECURITY_POLICY, CONTENT_SECURITY_POLICY),
        (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
        (header::REFERRER_POLICY, "no-referrer"),
    ] {
        headers.insert(name, HeaderValue::from_static(value));
    }
    headers
        .entry(header::CACHE_CONTROL)
        .or_insert(HeaderValue::from_static("no-store"));
    response
}

async fn limits(State(access_mode): State<AccessMode>) -> impl IntoResponse {
    page::live(&PageSubject::Limits, access_mode)
}

async fn nodes(State(access_mode): State<AccessMode>) -> impl IntoResponse {
    page::live(&PageSubject::Nodes, access_mode)
}

async fn limit(
    State(access_mode): State<AccessMode>,
    Path(name): Path<String>,
) -> impl IntoResponse {
    page::live(&PageSubject::Limit(name), access_mode)
}

async fn node(
    State(access_mode): State<AccessMode>,
    Path(name): Path<String>,
) -> impl IntoResponse {
    page::live(&PageSubject::Node(name), access_mode)
}

async fn requests(
    State(console): State<Console>,
    State(access_mode): State<AccessMode>,
) -> impl IntoResponse {
    let make = async {
        let question = FiguresQuestion {
            with_routes: true,
            ..Default::default()
        };
        requests::content(&figures::of_fleet(&console.service, question).await)
    };
    let content = console.requests.or_make(console.period, make).await;
    page::page("requests", "requests", "", content, access_mode)
}

async fn experiments(
    State(console): State<Console>,
    State(access_mode): State<AccessMode>,
) -> impl IntoResponse {
    let make = async {
        let reply = ask(console.request_sender.clone(), DaemonRequest::Experiments).await;
        experiments::content(
            &reply.unwrap_or_else(|| Err("The daemon does not answer.".to_owned())),
        )
    };
    let content = console.experiments.or_make(console.period, make).await;
    page::page("experiments", "experiments", "", content, access_mode)
}

/// ZooKeeper has the versions, and every node can read them.
async fn changes(
    State(console): State<Console>,
    State(access_mode): State<AccessMode>,
) -> impl IntoResponse {
    let history = console.service.history(Request::new(HistoryRequest {}));
    match history.await {
        Ok(history) => page::changes(Ok(&history.into_inner().versions), access_mode),
        Err(status) => page::changes(Err(status.message()), access_mode),
    }
}

async fn fleet_events(
    State(console): State<Console>,
    ConnectInfo(until): ConnectInfo<ConnectionEnd>,
) -> Response {
    events(&console, Some(Topic::Fleet), until)
}

async fn limit_events(
    State(console): State<Console>,
    ConnectInfo(until): ConnectInfo<ConnectionEnd>,
    Path(name): Path<String>,
) -> Response {
    events(&console, Topic::limit(name), until)
}

async fn node_events(
    State(console): State<Console>,
    ConnectInfo(until): ConnectInfo<ConnectionEnd>,
    Path(name): Path<String>,
) -> Response {
    events(&console, Topic::node(name), until)
}

/// Opens a stream of events. It ends shortly before its connection, which is not used for other requests; the
/// browser opens another one.
fn events(console: &Console, topic: Option<Topic>, ConnectionEnd(end): ConnectionEnd) -> Response {
    let Some(topic) = topic else {
        return (StatusCode::NOT_FOUND, "invalid name\n").into_response();
    };
    match console.feed.listen(topic, end) {
        Some(events) => {
            let kind = [
                (header::CONTENT_TYPE, EVENT_STREAM),
                (header::CONNECTION, "close"),
            ];
            (kind, Body::from_stream(events)).into_response()
        }
        None => {
            let later = [(header::RETRY_AFTER, "5")];
            let text = "this node's console has too many open pages\n";
            (StatusCode::SERVICE_UNAVAILABLE, later, text).into_response()
        }
    }
}

/// Serves the last minutes of a limit on this host.
async fn past(State(console): State<Console>, Path(name): Path<String>) -> Response {
    let asked = ask(console.request_sender, |reply_to| {
        DaemonRequest::TimeLine(name, reply_to)
    });
    let Some(TimeLine { spans, minutes }) = asked.await.flatten() else {
        return (
            StatusCode::NOT_FOUND,
            "this node has no history of this limit\n",
        )
            .into_response();
    };
    let minutes = minutes.into_iter().map(|minute| {
        let dropped = minute.dropped.into_iter();
        serde_json::json!({
            "ago": minute.minutes_ago,
            "least": minute.share_least,
            "most": minute.share_most,
            "offered": minute.offered,
            "admitted": minute.admitted,
            "dropped": dropped.map(|drops| (drops.reason, drops.packets)).collect::<Vec<_>>(),
        })
    });
    let minutes: Vec<_> = minutes.collect();
    let json = serde_json::json!({ "spans": spans, "minutes": minutes });
    (
        [(header::CONTENT_TYPE, "application/json")],
        json.to_string(),
    )
        .into_response()
}
