//! A client's connection with HTTP/2.

mod reply;

use std::{
    cell::Cell,
    future::poll_fn,
    pin::pin,
    rc::Rc,
    task::{Context, Waker},
};

use bytes::Bytes;
use h2::{
    Reason, RecvStream,
    server::{Builder, SendResponse},
};
use http::Request;
use tokio::{task::spawn_local, time::timeout};

use self::reply::Reply;
use super::stream::Transport;
use crate::{
    address::Peer,
    body::{
        Inbound,
        heads::Heads,
        intake::{DATA_FRAME_BUDGET, Intake, Paced},
        send::MAX_UNSENT_BYTES,
    },
    cause::Cause,
    exchange::{
        head::MAX_HEADER_LIST_BYTES,
        request::{self, DISCARD_TIMEOUT},
        state::Client,
        unparsed,
    },
    watch::{Phase, Watch},
    worker::Worker,
};

/// Maximum number of open streams. Further ones are refused.
const MAX_STREAMS: u32 = 100;
/// The bytes that one upload can move in a round trip. [`Intake`] bounds the memory of all clients.
const STREAM_WINDOW_BYTES: u32 = 12 << 20;
/// The same for all streams, so that a few whose services pause do not stop the others.
const CONNECTION_WINDOW_BYTES: u32 = 5 * STREAM_WINDOW_BYTES;
/// Maximum lead of streams that were reset before their answer, over answered ones. Above it the
/// connection ends with GOAWAY.
const MAX_RESET_STREAMS: u32 = 2 * MAX_STREAMS;
/// Maximum number of refused uploads whose reset is delayed. Further ones are reset at once.
const MAX_LINGERING_STREAMS: u32 = 8;

type Connection = h2::server::Connection<Paced<Box<dyn Transport>>, Bytes>;

pub(super) async fn serve(
    worker: Rc<Worker>,
    peer: Peer,
    watch: Rc<Watch>,
    transport: Box<dyn Transport>,
) {
    let intake = Rc::new(Intake::of_client(worker.backlog.clone()));
    let streams = Rc::new(Streams {
        client: Rc::new(Client { worker, peer }),
        connection: watch.clone(),
        intake: intake.clone(),
        open: Cell::new(0),
        heads: Cell::new(0),
        resets: Cell::new(0),
        lingering: Cell::new(0),
        is_leaving: Cell::new(false),
    });
    streams.count(0);
    let handshake = Builder::new()
        .max_concurrent_streams(MAX_STREAMS)
        .initial_window_size(STREAM_WINDOW_BYTES)
        .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
        .data_frame_budget(DATA_FRAME_BUDGET)
        .max_send_buffer_size(MAX_UNSENT_BYTES)
        .max_header_list_size(MAX_HEADER_LIST_BYTES)
        .max_pending_accept_reset_streams(MAX_STREAMS as usize)
        .max_local_error_reset_streams(Some(MAX_RESET_STREAMS as usize))
        .handshake(Paced { transport, intake });
    let Some(Ok(mut connection)) = watch.guard(pin!(handshake)).await else {
        return;
    };
    let ended = watch.guard(pin!(streams.accept(&mut connection))).await;
    if ended.is_some() {
        return;
    }
    if watch.is_evicted() {
        // GOAWAY tells the client which of its requests it can repeat. Nothing waits for it to be sent.
        connection.abrupt_shutdown(Reason::NO_ERROR);
        let _ = connection.poll_closed(&mut Context::from_waker(Waker::noop()));
        return;
    }
    connection.graceful_shutdown();
    streams.is_leaving.set(true);
    streams.count(0);
    let rest = pin!(streams.accept(&mut connection));
    if streams.resets.get() > MAX_RESET_STREAMS {
        let _ = timeout(DISCARD_TIMEOUT, rest).await;
        watch.set_cause(Cause::ProtocolError);
    } else {
        watch.guard(rest).await;
    }
}

/// The streams of one connection.
struct Streams {
    client: Rc<Client>,
    connection: Rc<Watch>,
    intake: Rc<Intake>,
    open: Cell<u32>,
    /// The number of heads that were handled, or were reported as refused.
    heads: Cell<u64>,
    resets: Cell<u32>,
    lingering: Cell<u32>,
    is_leaving: Cell<bool>,
}

impl Streams {
    /// Runs the connection until it ends.
    async fn accept(self: &Rc<Self>, connection: &mut Connection) {
        let accepting = pin!(async {
            let mut next = |cx: &mut Context<'_>| {
                let next = connection.poll_accept(cx);
                if next.is_pending() && self.intake.is_drained.get() {
                    self.report_refused_heads(|heads| heads.complete);
                }
                next
            };
            while let Some((request, respond)) = poll_fn(&mut next).await.transpose()? {
                self.heads.update(|count| count + 1);
                self.begin(request, respond);
            }
            Ok::<_, h2::Error>(())
        });
        let ended = self.intake.in_turns(accepting).await;
        if ended.is_err_and(|error| error.is_library()) {
            self.connection.set_cause(Cause::ProtocolError);
            // h2 has not looked at the heads after the one that has ended the connection.
            self.report_refused_heads(|heads| heads.begun.min(self.heads.get() + 1));
        }
    }

    /// Reports the heads that have `arrived`, and that h2 has not passed on.
    fn report_refused_heads(&self, arrived: impl Fn(&Heads) -> u64) {
        let arrived = self
            .intake
            .heads
            .as_ref()
            .map_or(0, |heads| arrived(&heads.borrow()));
        // After GOAWAY, h2 ignores sound heads too.
        while self.heads.get() < arrived && !self.is_leaving.get() {
            self.heads.update(|count| count + 1);
            if self.open.get() >= MAX_STREAMS {
                // A client may exceed the bound before it knows it, and then repeats the request.
                continue;
            }
            let watch = self.client.worker.watches.add(Phase::Head, None);
            watch.set_cause(Cause::ProtocolError);
            unparsed::report_unfinished(self.client.clone(), watch);
        }
    }

    /// Runs a stream in a task, which ends when the stream's watch expires.
    fn begin(self: &Rc<Self>, request: Request<RecvStream>, respond: SendResponse<Bytes>) {
        let (head, body) = request.into_parts();
        let body = Inbound::http2(body, &head.headers, &self.intake);
        let mut request = Request::from_parts(head, body);
        let mut reply = Reply::new(&mut request, respond);
        let watches = &self.client.worker.watches;
        let watch = watches.add(Phase::Deciding, Some(self.connection.clone()));
        let response = request::handle(self.client.clone(), watch.clone(), request);
        self.count(1);
        let streams = self.clone();
        spawn_local(async move {
            let worker = &streams.client.worker;
            let sent = watch
                .guard(pin!(reply.send(response, worker, &watch)))
                .await;
            streams.end(reply.has_head());
            if let Some(cause) = watch.cause() {
                reply.cut_off(cause, sent.and_then(|sent| sent.err()?.reset));
            }
            if reply.may_interrupt_upload {
                drop(watch);
                Box::pin(streams.linger(reply)).await;
            }
        });
    }

    /// Delays the reset that stops an upload. curl 7 discards a response that arrives together with it.
    async fn linger(&self, mut reply: Reply) {
        if self.lingering.get() < MAX_LINGERING_STREAMS {
            self.lingering.update(|count| count + 1);
            let _ = timeout(DISCARD_TIMEOUT, reply.until_reset()).await;
            self.lingering.update(|count| count - 1);
        }
    }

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
