//! The node's console: the pages of `weir-console`, and those about packets.

mod feed;
mod page;
mod snapshot;
mod source;
mod topic;

use std::{sync::Arc, time::Duration};

use axum::{
    Router,
    body::Body,
    extract::{ConnectInfo, Path, State},
    http::{StatusCode, header},
    response::{IntoResponse, Response},
    routing::get,
};

use weir_console::access::AccessControl;

use super::{admin::AdminService, http::incoming::ConnectionEnd};
use crate::rpc::{DaemonRequest, RequestSender, TimeLine, ask};
use feed::Feed;
use page::PageSubject;
use source::FleetSource;
pub use source::Stores;
use topic::Topic;

const EVENT_STREAM: &str = "text/event-stream; charset=utf-8";

#[derive(Clone, Debug)]
struct Console {
    feed: Arc<Feed>,
    request_sender: RequestSender,
}

/// Returns the routes of the console. Pages get new data every `period`.
pub(super) fn routes(
    guard: &Arc<AccessControl>,
    admin: AdminService,
    request_sender: RequestSender,
    stores: Stores,
    period: Duration,
) -> Router {
    let frame = guard.frame();
    let console = Console {
        feed: Feed::new(admin.clone(), period),
        request_sender: request_sender.clone(),
    };
    let live = move |subject| std::future::ready(page::live(&subject, frame));
    let own = Router::new()
        .route("/", get(move || live(PageSubject::Limits)))
        .route("/nodes", get(move || live(PageSubject::Nodes)))
        .route(
            "/limits/{name}",
            get(move |Path(name)| live(PageSubject::Limit(name))),
        )
        .route(
            "/nodes/{name}",
            get(move |Path(name)| live(PageSubject::Node(name))),
        )
        .route("/events", get(fleet_events))
        .route("/events/limits/{name}", get(limit_events))
        .route("/events/nodes/{name}", get(node_events))
        .route("/past/{name}", get(past))
        .with_state(console);
    weir_console::routes(
        FleetSource {
            admin,
            request_sender,
            stores,
        },
        own,
        guard,
        period,
    )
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
