//! The body of an answer. It holds the request's limits and its connection to the service.

use std::{
    cell::Cell,
    pin::Pin,
    rc::Rc,
    task::{Context, Poll, ready},
};

use bytes::Bytes;
use http_body::{Body, Frame, SizeHint};
use hyper::upgrade::Upgraded;

use super::{
    outcome::has_grpc_error,
    release::{Release, TunnelEnd},
    state::Exchange,
};
use crate::{
    body::{Inbound, Incomplete, allowance::SMALL_BYTES, backlog::Backlog},
    cause::Cause,
    grpc,
    upstream::{pool::Lease, service::AttemptResult, upload::UploadError},
    watch::Phase,
};

/// The content of an answer.
pub(super) enum Content {
    /// The gate's own bytes that are still to be sent.
    Own(Bytes),
    /// The unfinished body of a service.
    Service(Inbound, Lease),
    /// The error that follows the part of a body which has arrived.
    CutOff(Cause, Incomplete),
    /// The connection of a service that has agreed to a WebSocket.
    Tunnel(Upgraded, Lease),
}

impl Default for Content {
    fn default() -> Self {
        Self::Own(Bytes::new())
    }
}

/// A WebSocket. It counts as a request in flight until the service closes it, or the client leaves.
pub(crate) struct Tunnel {
    pub(crate) upgraded: Upgraded,
    pub(crate) end: TunnelEnd,
}

/// The request whose body hyper has dropped. It lasts until its last bytes are sent.
#[derive(Default)]
pub(crate) struct EndingRequest(Cell<Option<Box<Exchange>>>);

impl EndingRequest {
    pub(crate) fn end(&self) {
        self.0.take();
    }

    /// Ends it as a request whose client has left.
    pub(crate) fn cut_off(&self) {
        if let Some(exchange) = self.0.take() {
            exchange.watch.set_cause(Cause::Cancelled);
        }
    }
}

type Next = Option<Result<Frame<Bytes>, Incomplete>>;

/// The body of a response. Its end waits until all earlier parts are sent and the request's slots are free.
pub(crate) struct Answer {
    content: Content,
    backlog: Backlog,
    /// True while the body waits for a part that the backlog has allowed. It must be polled until that arrives, since its
    /// reader does the work of the connection, which may include an upload.
    awaits_part: bool,
    /// `None` after [`Self::take_tunnel`].
    exchange: Option<Box<Exchange>>,
    /// The place to which the drop moves the request, if that shall outlast the body.
    pub(crate) ending: Option<Rc<EndingRequest>>,
    /// True from the end of the content until the slots are free.
    owes_release: bool,
    release: Release,
    /// The last frame, while it waits for that.
    withheld: Option<Box<Frame<Bytes>>>,
    /// True if the sender calls [`Self::poll_end`], so that the slots stay taken while the client's window is closed.
    pub(crate) is_ended_by_sender: bool,
}

impl Answer {
    /// With `is_bodiless`, the method or the status rules out a body.
    pub(super) fn new(content: Content, exchange: Box<Exchange>, is_bodiless: bool) -> Self {
        let mut answer = Self {
            content,
            backlog: Backlog::default(),
            awaits_part: false,
            exchange: Some(exchange),
            ending: None,
            owes_release: false,
            release: Release::default(),
            withheld: None,
            is_ended_by_sender: false,
        };
        // hyper does not poll an empty body.
        if matches!(&answer.content, Content::Service(body, _) if is_bodiless || body.is_end_stream())
        {
            answer.complete();
        }
        if answer.size_hint().exact() == Some(0) && !matches!(answer.content, Content::Tunnel(..)) {
            answer.note_end();
        }
        answer
    }

    pub(crate) fn take_tunnel(&mut self) -> Option<Box<Tunnel>> {
        if matches!(self.content, Content::Tunnel(..))
            && let Content::Tunnel(upgraded, lease) = std::mem::take(&mut self.content)
        {
            let end = TunnelEnd::new(self.exchange.take()?, lease);
            return Some(Box::new(Tunnel { upgraded, end }));
        }
        None
    }

    /// Waits until the parts that the body has returned are sent.
    pub(crate) fn poll_sent(&self, cx: &Context<'_>) -> Poll<()> {
        self.backlog.poll_sent(cx)
    }

    /// Waits until the client may receive the frame that the body has returned last, or the head if there was none.
    #[inline]
    pub(crate) fn poll_end(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        match self.owes_release && self.withheld.is_none() {
            true => self.poll_release(cx),
            false => Poll::Ready(()),
        }
    }

    fn poll_release(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        if !matches!(self.content, Content::CutOff(..)) {
            ready!(self.backlog.poll_sent(cx));
        }
        if let Some(exchange) = &mut self.exchange {
            ready!(self.release.poll(&mut exchange.pass, cx));
        }
        self.owes_release = false;
        Poll::Ready(())
    }

    /// Notes that the content has no further bytes.
    fn note_end(&mut self) {
        if let Some(exchange) = &self.exchange {
            self.owes_release |= exchange.pass.needs_release();
        }
    }

    /// Returns a part that counts until it is sent. A long last part leaves its last byte behind, so that a client
    /// cannot free its slots without reading it.
    fn issue(&mut self, mut part: Bytes, is_last: bool) -> Bytes {
        let Some(exchange) = &self.exchange else {
            return part;
        };
        if self.owes_release && part.len() > SMALL_BYTES {
            let last = Bytes::copy_from_slice(&part[part.len() - 1..]);
            self.withheld = Some(Box::new(Frame::data(last)));
            part.truncate(part.len() - 1);
        }
        let budget = exchange.client.worker.budget();
        self.backlog
            .issue(part, is_last || self.owes_release, budget)
    }

    fn complete(&mut self) {
        if let (Content::Service(_, lease), Some(exchange)) =
            (std::mem::take(&mut self.content), &mut self.exchange)
        {
            exchange.note_request_bytes();
            exchange.pass.end_answer();
            exchange.client.worker.pools.release(lease);
            exchange.slot = None;
        }
    }
}

impl Drop for Answer {
    fn drop(&mut self) {
        match (&self.content, &self.exchange) {
            // hyper stops at the declared length, which may precede the end of a stream.
            (Content::Service(body, _), _) if body.size_hint().exact() == Some(0) => {
                self.complete();
            }
            (Content::Service(..), Some(exchange)) => {
                let cause = exchange.cause().unwrap_or(Cause::Cancelled);
                exchange.watch.set_cause(cause);
            }
            (Content::CutOff(cause, _), Some(exchange)) => exchange.watch.set_cause(*cause),
            _ => {}
        }
        if let Some(ending) = &self.ending {
            ending.0.set(self.exchange.take());
        }
    }
}

/// Returns the cause of a broken response. The gate breaks it itself if the request's body fails.
fn blame(error: Incomplete, exchange: &mut Exchange, lease: &mut Lease) -> Cause {
    exchange.enrolment.count_late_error();
    match exchange
        .upload
        .as_ref()
        .and_then(|upload| upload.error.get())
    {
        Some(UploadError::TooLarge) => Cause::BodyTooLarge,
        Some(UploadError::Malformed) => Cause::ProtocolError,
        None => {
            // Services also reset a stream when the client's deadline has passed.
            if error.reset.is_none() {
                lease.conclude(AttemptResult::Broken);
            }
            Cause::Broken
        }
    }
}

/// Counts a frame of a service's body.
fn count(frame: &Frame<Bytes>, exchange: &mut Exchange, lease: &mut Lease) {
    if let Some(data) = frame.data_ref() {
        exchange.bytes += data.len() as u64;
        exchange.pass.read_answer(data);
    } else if let Some(trailers) = frame.trailers_ref() {
        exchange.grpc_status.read(trailers);
        if !has_grpc_error(trailers) {
            return;
        }
        exchange.enrolment.count_late_error();
        exchange.count_grpc_error(exchange.status);
        if grpc::blames_endpoint(trailers) {
            lease.conclude(AttemptResult::ServerError);
        }
    }
}

impl Answer {
    /// Returns the next frame of the content. It repeats the end or the error if it is called again.
    #[inline]
    fn poll_content(&mut self, cx: &mut Context<'_>) -> Poll<Next> {
        let (body, lease, exchange) = match (&mut self.content, &mut self.exchange) {
            (Content::Service(body, lease), Some(exchange)) => (body, lease, exchange),
            (Content::CutOff(_, error), _) => return Poll::Ready(Some(Err(*error))),
            (Content::Own(bytes), Some(exchange)) if !bytes.is_empty() => {
                exchange.bytes = bytes.len() as u64;
                let frame = Frame::data(std::mem::take(bytes));
                self.note_end();
                return Poll::Ready(Some(Ok(frame)));
            }
            _ => return Poll::Ready(None),
        };
        if !self.awaits_part {
            ready!(self.backlog.poll_room(exchange.client.worker.budget(), cx));
        }
        let polled = Pin::new(&mut *body).poll_frame(cx);
        self.awaits_part = polled.is_pending();
        let Poll::Ready(frame) = polled else {
            exchange.watch.enter(exchange.pause);
            return Poll::Pending;
        };
        exchange.watch.enter(Phase::Downloading);
        exchange.watch.note_progress();
        let frame = match frame.transpose() {
            Ok(frame) => frame.inspect(|frame| count(frame, exchange, lease)),
            Err(error) => {
                self.content = Content::CutOff(blame(error, exchange, lease), error);
                self.note_end();
                // The error discards unsent bytes, so the connection gets a turn to send them.
                cx.waker().wake_by_ref();
                return Poll::Pending;
            }
        };
        let is_last = !frame.as_ref().is_some_and(Frame::is_data) || body.is_end_stream();
        if is_last {
            self.complete();
            self.note_end();
        } else if body.size_hint().exact() == Some(0) {
            // The client stops at the declared length, which may precede the end of a stream.
            exchange.note_request_bytes();
            exchange.pass.end_answer();
            self.note_end();
        }
        Poll::Ready(frame.map(|frame| Ok(frame.map_data(|part| self.issue(part, is_last)))))
    }
}

impl Body for Answer {
    type Data = Bytes;
    type Error = Incomplete;

    fn poll_frame(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Next> {
        let this = self.get_mut();
        if this.withheld.is_none() {
            let next = ready!(this.poll_content(cx));
            if !this.owes_release || this.withheld.is_some() {
                return Poll::Ready(next);
            }
            match next {
                Some(Ok(frame)) => this.withheld = Some(Box::new(frame)),
                end => return this.poll_release(cx).map(|()| end),
            }
        }
        if !this.is_ended_by_sender {
            ready!(this.poll_release(cx));
        }
        Poll::Ready(this.withheld.take().map(|frame| Ok(*frame)))
    }

    fn is_end_stream(&self) -> bool {
        self.size_hint().exact() == Some(0) && !matches!(self.content, Content::Service(..))
    }

    fn size_hint(&self) -> SizeHint {
        if let Some(frame) = &self.withheld {
            let exact = |part: &Bytes| SizeHint::with_exact(part.len() as u64);
            return frame.data_ref().map(exact).unwrap_or_default();
        }
        match &self.content {
            Content::Own(bytes) => SizeHint::with_exact(bytes.len() as u64),
            Content::Service(body, _) => body.size_hint(),
            Content::CutOff(..) => SizeHint::default(),
            Content::Tunnel(..) => SizeHint::with_exact(0),
        }
    }
}
