//! The admin port: metrics, health, and the console of a gate without a node.

use std::{io::Cursor, net::TcpStream, sync::Arc};

use futures::stream;
use http::{Request, StatusCode, header::ACCEPT};
use hyper::body::Incoming;
use tokio::{
    io::{self, AsyncReadExt as _},
    time::timeout,
};
use weir_proxy::proxy_protocol;
use weir_serving::{
    listen::{BareStream, Closing, Listener},
    pages::{
        self, MAX_READERS, PROMETHEUS_TEXT, READ_TIMEOUT, Response, TEXT, long_page, response,
    },
};

use crate::{console::Console, parts::RunningGate};

pub(crate) const PAGES: &str = "/metrics: for Prometheus\n/healthz: the process runs\n/readyz: it can take requests\n\
    /requests: the console, unless the gate has a node, which then serves it\n";

/// Serves until `closing`.
pub(crate) async fn serve(
    listener: Listener,
    parts: Arc<RunningGate>,
    console: Option<Console>,
    closing: Closing,
) {
    let connection = |stream| connection(stream, parts.clone(), console.clone(), closing.clone());
    listener
        .serve_with(stream::empty(), MAX_READERS, closing.clone(), connection)
        .await;
}

/// Serves one connection. Load balancers that use the PROXY protocol send its header in health checks too. Every peer
/// may send one, since it only makes the connection count as one from another host.
async fn connection(
    stream: BareStream,
    parts: Arc<RunningGate>,
    console: Option<Console>,
    closing: Closing,
) {
    let peer = stream
        .as_fd()
        .try_clone_to_owned()
        .and_then(|socket| TcpStream::from(socket).peer_addr());
    let (mut reader, writer) = io::split(stream);
    let start = tokio::select! {
        biased;
        start = timeout(READ_TIMEOUT, proxy_protocol::skip(&mut reader)) => start,
        () = closing.clone().begun() => return,
    };
    let Ok(Ok((start, is_relayed))) = start else {
        return;
    };
    let is_local = !is_relayed && peer.is_ok_and(|peer| peer.ip().to_canonical().is_loopback());
    let stream = io::join(Cursor::new(start).chain(reader), writer);
    let answer = move |request| answer(request, parts.clone(), console.clone(), is_local);
    pages::connection(Box::new(stream), answer, closing).await;
}

async fn answer(
    request: Request<Incoming>,
    parts: Arc<RunningGate>,
    console: Option<Console>,
    is_local: bool,
) -> Response {
    let accepted = request.headers().get(ACCEPT);
    let is_browser = accepted.is_some_and(|types| types.as_bytes().starts_with(b"text/html"));
    let uri = request.uri().clone();
    let (status, text) = match (uri.path(), parts.obstacle()) {
        ("/metrics", _) => return long_page(&parts, PROMETHEUS_TEXT, RunningGate::metrics).await,
        ("/healthz", _) | ("/readyz", None) => (StatusCode::OK, "ok\n".to_owned()),
        ("/readyz", Some(reason)) => (StatusCode::SERVICE_UNAVAILABLE, format!("{reason}\n")),
        ("/", _) if !is_browser || console.is_none() => (StatusCode::OK, PAGES.to_owned()),
        _ => match console {
            Some(console) => return console.respond(request, is_local).await,
            None => (StatusCode::NOT_FOUND, PAGES.to_owned()),
        },
    };
    response(status, TEXT, text)
}
