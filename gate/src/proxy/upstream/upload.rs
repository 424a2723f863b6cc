//! The body of a request, on its way to a service.

use std::{
    cell::Cell,
    pin::Pin,
    rc::Rc,
    task::{Context, Poll, ready},
    time::{Duration, Instant},
};

use bytes::Bytes;
use http_body::{Body, Frame, SizeHint};
use hyper::body::Incoming;
use thiserror::Error;

use crate::proxy::watch::{Phase, Watch};

/// The reason why the client's body was not forwarded to its end.
#[derive(Clone, Copy, Debug, Error)]
pub(crate) enum UploadError {
    #[error("the body exceeds max_body")]
    TooLarge,
    #[error("the body is malformed or incomplete")]
    Malformed,
}

/// The client's part in the course of an upload.
#[derive(Default)]
pub(crate) struct UploadReport {
    /// The error, which hyper does not always pass on.
    pub(crate) error: Cell<Option<UploadError>>,
    /// The start of the present wait for the client's bytes.
    waits_since: Cell<Option<Instant>>,
    earlier_waits: Cell<Duration>,
}

impl UploadReport {
    /// Returns true if the gate waits for the client's bytes.
    pub(crate) fn is_waiting(&self) -> bool {
        self.waits_since.get().is_some()
    }

    /// Returns the sum of all waits for the client's bytes.
    pub(crate) fn waited(&self) -> Duration {
        let present = self.waits_since.get().map(|since| since.elapsed());
        self.earlier_waits.get() + present.unwrap_or_default()
    }

    fn set_waiting(&self, is_waiting: bool) {
        if is_waiting != self.is_waiting() {
            self.earlier_waits.set(self.waited());
            self.waits_since.set(is_waiting.then(Instant::now));
        }
    }
}

/// A body, or by default none. Trailers are dropped, since they could forge headers.
#[derive(Default)]
pub(crate) struct Upload(Option<Box<Reading>>);

struct Reading {
    body: Incoming,
    is_http2: bool,
    bytes_left: u64,
    /// The bytes that complete the declared length. In HTTP/2 more may follow, and then the service
    /// must not have a complete request.
    last: Option<Bytes>,
    watch: Rc<Watch>,
    report: Rc<UploadReport>,
}

impl Upload {
    pub(crate) fn new(
        body: Incoming,
        is_http2: bool,
        max_bytes: Option<u64>,
        watch: Rc<Watch>,
    ) -> Self {
        Self(Some(Box::new(Reading {
            body,
            is_http2,
            bytes_left: max_bytes.unwrap_or(u64::MAX),
            last: None,
            watch,
            report: Rc::default(),
        })))
    }

    pub(crate) fn report(&self) -> Option<Rc<UploadReport>> {
        self.0.as_ref().map(|reading| reading.report.clone())
    }
}

impl Reading {
    /// Returns the next bytes, except those that it keeps in `last`.
    fn poll_data(&mut self, cx: &mut Context<'_>) -> Poll<Result<Option<Bytes>, UploadError>> {
        self.watch.advance(Phase::Deciding, Phase::Uploading);
        loop {
            let frame = ready!(Pin::new(&mut self.body).poll_frame(cx));
            let data = match frame.transpose().map_err(|_| UploadError::Malformed)? {
                // hyper reports a reset with NO_ERROR as the end.
                None if self.is_http2 && !self.body.is_end_stream() => Err(UploadError::Malformed)?,
                frame => frame.and_then(|frame| frame.into_data().ok()),
            };
            if let Some(data) = &data {
                let left = self.bytes_left.checked_sub(data.len() as u64);
                self.bytes_left = left.ok_or(UploadError::TooLarge)?;
            }
            let is_complete = self.body.size_hint().exact() == Some(0);
            match data {
                Some(data) if data.is_empty() => {}
                Some(data) if is_complete && !self.body.is_end_stream() => self.last = Some(data),
                data => {
                    self.watch.advance(Phase::Uploading, Phase::Deciding);
                    self.watch.note_progress();
                    return Poll::Ready(Ok(data));
                }
            }
        }
    }
}

impl Body for Upload {
    type Data = Bytes;
    type Error = UploadError;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, UploadError>>> {
        let Some(reading) = &mut self.0 else {
            return Poll::Ready(None);
        };
        let read = reading.poll_data(cx);
        reading.report.set_waiting(read.is_pending());
        let data = ready!(read).inspect_err(|&error| reading.report.error.set(Some(error)))?;
        let data = data.or_else(|| self.0.take()?.last);
        Poll::Ready(data.map(|data| Ok(Frame::data(data))))
    }

    fn is_end_stream(&self) -> bool {
        let is_read = |reading: &Reading| reading.last.is_none() && reading.body.is_end_stream();
        self.0.as_deref().is_none_or(is_read)
    }

    fn size_hint(&self) -> SizeHint {
        let hint = self.0.as_ref().map(|reading| reading.body.size_hint());
        hint.unwrap_or(SizeHint::with_exact(0))
    }
}
