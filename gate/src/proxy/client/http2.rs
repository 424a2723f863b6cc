//! A client's connection with HTTP/2.

use std::{cell::Cell, convert::Infallible, pin::pin, rc::Rc};

use futures::FutureExt as _;
use hyper::{rt::Executor, server::conn::http2::Builder, service::service_fn};
use hyper_util::rt::TokioIo;
use tokio::{task::spawn_local, time::timeout};

use super::{address::Peer, stream::Transport};
use crate::proxy::exchange::{
    head::MAX_READ_HEAD_BYTES,
    request::{self, DISCARD_TIMEOUT},
    state::Client,
};
use crate::proxy::watch::{Phase, Watch};
use crate::proxy::worker::Worker;

/// Maximum number of open streams. Further ones are refused.
const MAX_STREAMS: u32 = 100;
/// The bytes of one stream that the gate holds in each direction.
const STREAM_WINDOW_BYTES: u32 = 64 << 10;
/// The bytes of requests that the gate holds for all streams.
const CONNECTION_WINDOW_BYTES: u32 = 1 << 20;
/// Maximum lead of streams that were reset before their answer, over answered ones. Above it the
/// connection ends with GOAWAY.
const MAX_RESET_STREAMS: u32 = 2 * MAX_STREAMS;

pub(super) async fn serve(
    worker: Rc<Worker>,
    peer: Peer,
    watch: Rc<Watch>,
    transport: Box<dyn Transport>,
) {
    let client = Rc::new(Client { worker, peer });
    let streams = Rc::new(Streams {
        connection: watch.clone(),
        arriving: Cell::new(None),
        open: Cell::new(0),
        resets: Cell::new(0),
        is_leaving: Cell::new(false),
    });
    streams.count(0);
    let service = service_fn(|request| {
        let watch = client
            .worker
            .watches
            .add(Phase::Deciding, Some(watch.clone()));
        streams.arriving.set(Some(watch.clone()));
        request::handle(client.clone(), watch, request).map(Ok::<_, Infallible>)
    });
    let mut connection = pin!(
        Builder::new(Spawner(streams.clone()))
            .max_concurrent_streams(MAX_STREAMS)
            .initial_stream_window_size(STREAM_WINDOW_BYTES)
            .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
            .max_send_buf_size(STREAM_WINDOW_BYTES as usize)
            .max_header_list_size(MAX_READ_HEAD_BYTES as u32)
            .max_pending_accept_reset_streams(MAX_STREAMS as usize)
            .max_local_error_reset_streams(MAX_RESET_STREAMS as usize)
            .serve_connection(TokioIo::new(transport), service)
    );
    if watch.guard(connection.as_mut()).await.is_some() || watch.is_evicted() {
        return;
    }
    connection.as_mut().graceful_shutdown();
    streams.is_leaving.set(true);
    streams.count(0);
    if streams.resets.get() > MAX_RESET_STREAMS {
        let _ = timeout(DISCARD_TIMEOUT, connection).await;
    } else {
        watch.guard(connection).await;
    }
}

/// The streams of one connection.
struct Streams {
    connection: Rc<Watch>,
    /// The watch of the stream that hyper has passed to the service, and spawns next.
    arriving: Cell<Option<Rc<Watch>>>,
    open: Cell<u32>,
    resets: Cell<u32>,
    is_leaving: Cell<bool>,
}

impl Streams {
    /// Changes the number of open streams, and with it the phase of the connection.
    fn count(&self, change: i32) {
        self.open.update(|open| open.saturating_add_signed(change));
        self.connection.enter(Phase::Multiplexing {
            has_streams: self.open.get() > 0,
            is_leaving: self.is_leaving.get(),
        });
    }

    fn end(&self, is_answered: bool) {
        self.count(-1);
        let change = if is_answered { -1 } else { 1 };
        self.resets
            .update(|lead| lead.saturating_add_signed(change));
        if self.resets.get() > MAX_RESET_STREAMS {
            self.connection.expire();
        }
    }
}

/// Runs each stream in a task, which ends when the stream's watch expires.
#[derive(Clone)]
struct Spawner(Rc<Streams>);

impl<F: Future<Output = ()> + 'static> Executor<F> for Spawner {
    fn execute(&self, stream: F) {
        let streams = self.0.clone();
        // hyper spawns other tasks only for CONNECT, which never succeeds.
        let Some(watch) = streams.arriving.take() else {
            return;
        };
        streams.count(1);
        spawn_local(async move {
            watch.guard(pin!(stream)).await;
            streams.end(!matches!(watch.phase(), Phase::Deciding | Phase::Uploading));
        });
    }
}
