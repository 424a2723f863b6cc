//! The body of an answer. It holds the request's limits and its connection to the service.

use std::{
    pin::Pin,
    task::{Context, Poll},
};

use bytes::Bytes;
use http_body::{Body, Frame, SizeHint};
use hyper::{body::Incoming, upgrade::Upgraded};

use super::{outcome::has_grpc_error, state::Exchange};
use crate::proxy::upstream::pool::Lease;
use crate::proxy::watch::Phase;

/// The content of an answer.
pub(super) enum Content {
    /// The gate's own bytes that are still to be sent.
    Own(Bytes),
    /// The unfinished body of a service.
    Service(Incoming, Lease),
    /// The connection of a service that has agreed to a WebSocket.
    Tunnel(Upgraded, Lease),
}

impl Default for Content {
    fn default() -> Self {
        Self::Own(Bytes::new())
    }
}

/// A WebSocket. It counts as a request in flight until it ends.
pub(crate) struct Tunnel {
    pub(crate) upgraded: Upgraded,
    _held: (Box<Exchange>, Lease),
}

pub(crate) struct Answer {
    content: Content,
    /// `None` after [`Self::take_tunnel`].
    exchange: Option<Box<Exchange>>,
}

impl Answer {
    pub(super) fn new(content: Content, exchange: Box<Exchange>) -> Self {
        let mut answer = Self {
            content,
            exchange: Some(exchange),
        };
        // hyper does not poll an empty body.
        if matches!(&answer.content, Content::Service(body, _) if body.is_end_stream()) {
            answer.complete();
        }
        answer
    }

    pub(crate) fn take_tunnel(&mut self) -> Option<Box<Tunnel>> {
        if matches!(self.content, Content::Tunnel(..))
            && let Content::Tunnel(upgraded, lease) = std::mem::take(&mut self.content)
        {
            let _held = (self.exchange.take()?, lease);
            return Some(Box::new(Tunnel { upgraded, _held }));
        }
        None
    }

    fn complete(&mut self) {
        if let (Content::Service(_, lease), Some(exchange)) =
            (std::mem::take(&mut self.content), &mut self.exchange)
        {
            exchange.pass.end_answer();
            exchange.client.worker.pools.release(lease);
        }
    }
}

impl Body for Answer {
    type Data = Bytes;
    type Error = hyper::Error;

    fn poll_frame(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, hyper::Error>>> {
        let this = self.get_mut();
        let (body, exchange) = match (&mut this.content, &mut this.exchange) {
            (Content::Service(body, _), Some(exchange)) => (body, exchange),
            (Content::Own(bytes), Some(exchange)) if !bytes.is_empty() => {
                exchange.bytes = bytes.len() as u64;
                return Poll::Ready(Some(Ok(Frame::data(std::mem::take(bytes)))));
            }
            _ => return Poll::Ready(None),
        };
        let Poll::Ready(frame) = Pin::new(&mut *body).poll_frame(cx) else {
            let timeout = exchange.timeout();
            exchange
                .watch
                .enter(Phase::Streaming(timeout.unwrap_or_default()));
            return Poll::Pending;
        };
        let frame = frame.transpose().inspect_err(|_| {
            exchange.log("is_cut_off", true);
            exchange.enrolment.count_late_error();
        })?;
        exchange.watch.enter(Phase::Downloading);
        exchange.watch.note_progress();
        let data = frame.as_ref().and_then(Frame::data_ref);
        if let Some(data) = data {
            exchange.bytes += data.len() as u64;
            exchange.pass.read_answer(data);
        } else if exchange.enrolment.takes_part()
            && frame
                .as_ref()
                .and_then(Frame::trailers_ref)
                .is_some_and(has_grpc_error)
        {
            exchange.enrolment.count_late_error();
        }
        if data.is_none() || body.is_end_stream() {
            this.complete();
        }
        Poll::Ready(frame.map(Ok))
    }

    fn is_end_stream(&self) -> bool {
        self.size_hint().exact() == Some(0) && !matches!(self.content, Content::Service(..))
    }

    fn size_hint(&self) -> SizeHint {
        match &self.content {
            Content::Own(bytes) => SizeHint::with_exact(bytes.len() as u64),
            Content::Service(body, _) => body.size_hint(),
            Content::Tunnel(..) => SizeHint::with_exact(0),
        }
    }
}
