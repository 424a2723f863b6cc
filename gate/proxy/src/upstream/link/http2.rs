//! A connection to an endpoint with HTTP/2, which the requests of many clients share.

use std::{
    cell::Cell,
    future::poll_fn,
    pin::pin,
    rc::Rc,
    task::{Context, Poll, Waker},
    time::{Duration, Instant},
};

use bytes::Bytes;
use futures::{FutureExt as _, future::select};
use h2::{
    Ping, PingPong, Reason,
    client::{Builder, SendRequest},
};
use http::{
    Method, Request, Response, Uri,
    header::{CONTENT_LENGTH, HOST, TRANSFER_ENCODING},
    request::Parts,
    uri::{self, Authority},
};
use http_body::Body as _;
use tokio::{
    task::spawn_local,
    time::{sleep, timeout},
};
use weir_model::requests::Scheme;

use super::{Failure, MAX_HEAD_BYTES, NoLink, Sent, logged};
use crate::{
    body::{
        Inbound,
        intake::{Backlog, DATA_FRAME_BUDGET, Intake, Paced},
        send::{MAX_UNSENT_BYTES, send_body},
    },
    hints::Hints,
    task::Task,
    upstream::{
        dial::{ConnectError, Transport, open},
        service::Target,
        upload::Upload,
    },
};

/// Maximum number of requests on one connection. Further ones get another connection.
pub(crate) const MAX_STREAMS: usize = 100;
/// The bytes of one response that the gate holds, if the endpoint is near.
const MIN_WINDOW_BYTES: u32 = 256 << 10;
/// The same for the most distant endpoints.
const MAX_WINDOW_BYTES: u32 = 4 << 20;
/// The speed of one response that the window allows between these bounds.
const WINDOW_BYTES_PER_SECOND: f64 = 32e6;
/// Maximum number of cancelled streams whose late frames are ignored. With fewer, clients that
/// cancel requests could end a connection that others share.
const MAX_RESET_STREAMS: usize = 1_024;
/// The silence after which a connection is tested. Servers of gRPC refuse more frequent tests.
const PING_INTERVAL: Duration = Duration::from_secs(300);
/// The time for the reply. Then the connection is closed.
const PING_TIMEOUT: Duration = Duration::from_secs(20);

type Connection = h2::client::Connection<Paced<Box<dyn Transport>>>;

/// A connection. It ends after the drop and its last request.
pub(crate) struct Http2 {
    sender: SendRequest<Bytes>,
    intake: Rc<Intake>,
    /// The endpoint's own limit of streams.
    announced_streams: Rc<Cell<usize>>,
}

impl Http2 {
    pub(crate) async fn connect(target: &Target, backlog: &Rc<Backlog>) -> Result<Self, NoLink> {
        let connected = logged(target, async {
            Self::start(open(target, true).await?, backlog).await
        });
        connected.await
    }

    /// Waits for the endpoint's settings, which tell its limit of streams and its distance.
    async fn start(
        transport: Box<dyn Transport>,
        backlog: &Rc<Backlog>,
    ) -> Result<Self, ConnectError> {
        let intake = Rc::new(Intake::of_service(backlog.clone()));
        let begun = Instant::now();
        let (sender, mut connection) = Builder::new()
            .enable_push(false)
            .initial_max_send_streams(0)
            .initial_window_size(MIN_WINDOW_BYTES)
            // Clients that read slowly must not use up the window of the others.
            .initial_connection_window_size(MAX_WINDOW_BYTES * MAX_STREAMS as u32)
            .data_frame_budget(DATA_FRAME_BUDGET)
            .max_send_buffer_size(MAX_UNSENT_BYTES)
            .max_header_list_size(MAX_HEAD_BYTES)
            .max_concurrent_reset_streams(MAX_RESET_STREAMS)
            .max_local_error_reset_streams(Some(MAX_RESET_STREAMS))
            .handshake(Paced {
                transport,
                intake: intake.clone(),
            })
            .await?;
        let settings = poll_fn(|cx| poll_settings(&mut connection, cx));
        let announced_streams = Rc::new(Cell::new(intake.in_turns(pin!(settings)).await?));
        let window = (begun.elapsed().as_secs_f64() * WINDOW_BYTES_PER_SECOND) as u32;
        let link = Self {
            sender,
            intake,
            announced_streams,
        };
        spawn_local(link.run(connection, window.min(MAX_WINDOW_BYTES)));
        Ok(link)
    }

    fn run(&self, mut connection: Connection, window: u32) -> impl Future<Output = ()> + use<> {
        let intake = self.intake.clone();
        let announced_streams = self.announced_streams.clone();
        let mut is_narrow = window > MIN_WINDOW_BYTES;
        async move {
            let silence = pin!(until_silent(connection.ping_pong(), &intake));
            let traffic = poll_fn(|cx| {
                let ended = connection.poll_unpin(cx);
                announced_streams.set(connection.max_concurrent_send_streams());
                // h2 takes new settings only after the endpoint has acknowledged the first ones.
                if is_narrow && connection.set_initial_window_size(window).is_ok() {
                    is_narrow = false;
                    cx.waker().wake_by_ref();
                }
                ended
            });
            intake.in_turns(pin!(select(traffic, silence))).await;
        }
    }

    pub(crate) fn max_streams(&self) -> usize {
        self.announced_streams.get().min(MAX_STREAMS)
    }

    /// Returns false after GOAWAY, or the end of the connection.
    pub(crate) fn is_open(&self) -> bool {
        let ready = self
            .sender
            .clone()
            .poll_ready(&mut Context::from_waker(Waker::noop()));
        !matches!(ready, Poll::Ready(Err(_)))
    }

    /// Sends a request. `uploading` gets the task that sends its body.
    pub(crate) fn send(
        &self,
        request: Request<Upload>,
        scheme: Scheme,
        uploading: &mut Option<Task>,
    ) -> impl Future<Output = Sent> + use<> {
        let (mut head, mut body) = request.into_parts();
        let hints = head.extensions.remove::<Hints>();
        let head = translate(head, scheme, body.size_hint().exact());
        let is_empty = body.is_end_stream();
        let started = self.sender.clone().send_request(head, is_empty);
        let response = started.map(|(response, mut stream)| {
            *uploading = (!is_empty).then(|| {
                Task::spawn(async move {
                    let sent = send_body(&mut body, &mut stream, || (), |_, _| Poll::Ready(()));
                    if sent.await.is_err() {
                        stream.send_reset(Reason::CANCEL);
                    }
                })
            });
            response
        });
        let intake = self.intake.clone();
        async move {
            let mut response = response?;
            while let Some(hints) = &hints
                && let Some(early) = poll_fn(|cx| response.poll_informational(cx))
                    .await
                    .transpose()?
            {
                hints.offer(early.status(), early.headers());
            }
            let (head, body) = response.await?.into_parts();
            let body = Inbound::http2(body, &head.headers, &intake);
            Ok(Response::from_parts(head, body))
        }
    }
}

impl From<h2::Error> for Failure {
    fn from(error: h2::Error) -> Self {
        match error.reason().filter(|_| error.is_remote()) {
            // h2 reports the peer's GOAWAY only to the streams above its last number.
            Some(_) if error.is_go_away() => Self::Unprocessed { is_closing: true },
            Some(Reason::REFUSED_STREAM) => Self::Unprocessed { is_closing: false },
            _ => Self::Broken,
        }
    }
}

/// Returns the number of streams that the endpoint allows, once it allows any.
fn poll_settings(
    connection: &mut Connection,
    cx: &mut Context<'_>,
) -> Poll<Result<usize, ConnectError>> {
    if connection.poll_unpin(cx).is_ready() {
        return Poll::Ready(Err(
            "the endpoint has closed, or does not speak HTTP/2".into()
        ));
    }
    match connection.max_concurrent_send_streams() {
        0 => Poll::Pending,
        streams => Poll::Ready(Ok(streams)),
    }
}

/// Returns when the endpoint has been silent, and does not reply to a ping.
async fn until_silent(mut pings: Option<PingPong>, intake: &Intake) {
    loop {
        sleep(PING_INTERVAL).await;
        if let Some(pings) = pings.as_mut().filter(|_| !intake.take_has_read())
            && timeout(PING_TIMEOUT, pings.ping(Ping::opaque()))
                .await
                .is_err()
        {
            return;
        }
    }
}

/// Turns a head of HTTP/1.1 into one of HTTP/2.
fn translate(mut head: Parts, scheme: Scheme, length: Option<u64>) -> Request<()> {
    let mut parts = head.uri.clone().into_parts();
    if let Some(host) = head.headers.remove(HOST) {
        parts.authority = Authority::from_maybe_shared(host).ok();
    }
    parts.scheme = Some(if scheme == Scheme::Https {
        uri::Scheme::HTTPS
    } else {
        uri::Scheme::HTTP
    });
    if let Ok(uri) = Uri::from_parts(parts) {
        head.uri = uri;
    }
    match length {
        None => drop(head.headers.remove(TRANSFER_ENCODING)),
        Some(0) if head.method.is_safe() || head.method == Method::DELETE => {}
        Some(length) => {
            head.headers
                .entry(CONTENT_LENGTH)
                .or_insert_with(|| length.into());
        }
    }
    Request::from_parts(head, ())
}
