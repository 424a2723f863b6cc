//! Bodies in transit. Clients and services share this code.
//!
//! HTTP/2 uses h2 without hyper, which reports some resets as the end of a body, and cannot take a
//! frame out of h2 without opening the window.

pub(crate) mod allowance;
pub(crate) mod arrival;
pub(crate) mod backlog;
pub(crate) mod budget;
mod download;
pub(crate) mod heads;
mod inbox;
pub(crate) mod intake;
pub(crate) mod send;

use std::{
    cell::Cell,
    mem::take,
    pin::Pin,
    rc::Rc,
    task::{Context, Poll, ready},
};

use bytes::Bytes;
use h2::{Reason, RecvStream};
use http::HeaderMap;
use http_body::{Body, Frame, SizeHint};
use hyper::body::Incoming;
use thiserror::Error;
use weir_fields::content_length;

use self::{download::Download, inbox::Inbox, intake::Intake};
use crate::driver::Driver;

/// The size of the parts in which a body is passed on after the gate has read it.
const REPLAYED_PART_BYTES: usize = 16 << 10;

/// The error of a body that has ended too early.
#[derive(Clone, Copy, Debug, Default, Error)]
#[error("the body is incomplete")]
pub(crate) struct Incomplete {
    /// The code with which the sender has reset its stream, if it has.
    pub(crate) reset: Option<Reason>,
}

/// A body that the gate receives. It ends without an error only if it is complete.
pub(crate) struct Inbound(Source);

enum Source {
    /// The unread bytes of a body that has arrived with its head.
    Whole(Bytes),
    /// The body of a request. It is part of a count of unread bodies until its end.
    Http1(Incoming, Option<Rc<Cell<u32>>>),
    Download(Box<Download>),
    Http2(Inbox),
    Replayed(Box<Replayed>),
}

/// A body that the gate has read, or has begun to read.
struct Replayed {
    read: Bytes,
    rest: Inbound,
}

// These call the methods of [`Inbound`] again. As cold functions they let those be inlined.
impl Replayed {
    #[cold]
    #[inline(never)]
    fn is_end_stream(&self) -> bool {
        self.read.is_empty() && self.rest.is_end_stream()
    }

    #[cold]
    #[inline(never)]
    fn size_hint(&self) -> SizeHint {
        let rest = self.rest.size_hint().exact();
        rest.map(|rest| SizeHint::with_exact(self.read.len() as u64 + rest))
            .unwrap_or_default()
    }
}

impl Inbound {
    /// Returns a body that counts in `unread` until it has been read to its end.
    pub(crate) fn counted(body: Incoming, unread: &Rc<Cell<u32>>) -> Self {
        if body.is_end_stream() {
            return Bytes::new().into();
        }
        unread.update(|count| count.saturating_add(1));
        Self(Source::Http1(body, Some(unread.clone())))
    }

    /// Returns the body of a response on the connection whose work `driver` has.
    pub(crate) fn download(body: Incoming, driver: Rc<Driver>) -> Self {
        Self(Source::Download(Box::new(Download::new(body, driver))))
    }

    /// Returns a body that begins with bytes which were taken from `rest`.
    pub(crate) fn replayed(read: Bytes, rest: Self) -> Self {
        Self(Source::Replayed(Box::new(Replayed { read, rest })))
    }

    /// Returns true unless the body fits into the buffers that every connection has.
    pub(crate) fn may_be_long(&self) -> bool {
        self.size_hint()
            .exact()
            .is_none_or(|length| length > allowance::SMALL_BYTES as u64)
    }

    /// Returns true if the gate has read the body to its end, for a limit.
    pub(crate) fn is_received(&self) -> bool {
        matches!(&self.0, Source::Replayed(replayed) if replayed.rest.is_end_stream())
    }

    /// Keeps other bodies of its connection from holding this one up, since they may be waiting for its request to end.
    pub(crate) fn make_urgent(&self) {
        match &self.0 {
            Source::Http2(inbox) => inbox.make_urgent(),
            Source::Replayed(replayed) => replayed.rest.make_urgent(),
            Source::Whole(_) | Source::Http1(..) | Source::Download(_) => {}
        }
    }

    /// Returns the body that follows `headers` on the connection of `intake`.
    pub(crate) fn http2(stream: RecvStream, headers: &HeaderMap, intake: &Rc<Intake>) -> Self {
        if stream.is_end_stream() {
            return Bytes::new().into();
        }
        // h2 holds the sender to this length.
        let length = content_length(headers);
        Self(Source::Http2(Inbox::new(stream, length, intake.clone())))
    }
}

impl From<Bytes> for Inbound {
    fn from(body: Bytes) -> Self {
        Self(Source::Whole(body))
    }
}

impl Body for Inbound {
    type Data = Bytes;
    type Error = Incomplete;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Incomplete>>> {
        match &mut self.0 {
            Source::Whole(bytes) => {
                Poll::Ready((!bytes.is_empty()).then(|| Ok(Frame::data(take(bytes)))))
            }
            Source::Http1(body, unread) => {
                let frame = ready!(Pin::new(&mut *body).poll_frame(cx))
                    .transpose()
                    .map_err(|_| Incomplete::default())?;
                if let Some(unread) = unread.take_if(|_| frame.is_none() || body.is_end_stream()) {
                    unread.update(|count| count - 1);
                }
                Poll::Ready(frame.map(Ok))
            }
            Source::Download(download) => download.poll_frame(cx),
            Source::Http2(inbox) => inbox.poll_frame(cx),
            Source::Replayed(replayed) => match replayed.read.len().min(REPLAYED_PART_BYTES) {
                0 => Pin::new(&mut replayed.rest).poll_frame(cx),
                length => Poll::Ready(Some(Ok(Frame::data(replayed.read.split_to(length))))),
            },
        }
    }

    #[inline]
    fn is_end_stream(&self) -> bool {
        match &self.0 {
            Source::Whole(bytes) => bytes.is_empty(),
            Source::Http1(body, _) => body.is_end_stream(),
            Source::Download(download) => download.is_end_stream(),
            Source::Http2(inbox) => inbox.is_read(),
            Source::Replayed(replayed) => replayed.is_end_stream(),
        }
    }

    #[inline]
    fn size_hint(&self) -> SizeHint {
        match &self.0 {
            Source::Whole(bytes) => SizeHint::with_exact(bytes.len() as u64),
            Source::Http1(body, _) => body.size_hint(),
            Source::Download(download) => download.size_hint(),
            Source::Http2(inbox) => inbox
                .bytes_left()
                .map(SizeHint::with_exact)
                .unwrap_or_default(),
            Source::Replayed(replayed) => replayed.size_hint(),
        }
    }
}
