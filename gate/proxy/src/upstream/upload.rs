//! The body of a request, on its way to a service.

use std::{
    cell::{Cell, RefCell},
    future::ready,
    mem::take,
    pin::Pin,
    rc::Rc,
    sync::Arc,
    task::{Context, Poll, Waker, ready},
    time::{Duration, Instant},
};

use bytes::Bytes;
use futures::{FutureExt as _, future::LocalBoxFuture};
use http::{HeaderMap, Request, StatusCode, header::EXPECT};
use http_body::{Body, Frame, SizeHint};
use thiserror::Error;
use tokio::{sync::Notify, time::timeout};

use super::checkpoint::Checkpoint;
use crate::{
    body::{Inbound, allowance::SMALL_READ_BYTES, backlog::Backlog, budget::Budget},
    watch::{Phase, Watch},
};

/// The longest start of a body that is kept until the response. A request that has sent more is not repeated.
const MAX_COPY_BYTES: usize = 64 << 10;
/// The time for a service's `100 Continue`. Then the body follows, since some services never send it.
const CONSENT_TIMEOUT: Duration = Duration::from_millis(250);

/// Returns true if the client waits for `100 Continue` before it sends its body.
pub(crate) fn expects_continue(headers: &HeaderMap) -> bool {
    let expectation = headers.get(EXPECT);
    expectation.is_some_and(|value| value.as_bytes().eq_ignore_ascii_case(b"100-continue"))
}

/// The reason why the client's body was not forwarded to its end.
#[derive(Clone, Copy, Debug, Error)]
pub(crate) enum UploadError {
    #[error("the body exceeds max_body or a quota")]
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
    /// The time at which the service last got a part of the body.
    moved_at: Cell<Option<Instant>>,
    bytes: Cell<u64>,
}

impl UploadReport {
    /// Returns the number of bytes that were read for the service. A repeated attempt adds none.
    pub(crate) fn bytes(&self) -> u64 {
        self.bytes.get()
    }

    /// Returns true if the gate waits for the client's bytes.
    pub(crate) fn is_waiting(&self) -> bool {
        self.waits_since.get().is_some()
    }

    /// Returns the sum of all waits for the client's bytes.
    pub(crate) fn waited(&self) -> Duration {
        let present = self.waits_since.get().map(|since| since.elapsed());
        self.earlier_waits.get() + present.unwrap_or_default()
    }

    /// Returns the time since which only the service has delayed the request, once the upload has begun.
    pub(crate) fn awaits_service_since(&self) -> Option<Instant> {
        self.is_waiting().then(Instant::now).or(self.moved_at.get())
    }

    fn note_wait(&self) {
        self.waits_since
            .update(|since| since.or_else(|| Some(Instant::now())));
    }

    fn note_move(&self) {
        let now = Instant::now();
        self.moved_at.set(Some(now));
        if let Some(since) = self.waits_since.take() {
            self.earlier_waits.update(|earlier| earlier + (now - since));
        }
    }
}

/// A body, or by default none. Trailers are dropped, since they could forge headers.
///
/// Each attempt gets a clone, and only the latest one reads.
#[derive(Clone, Default)]
pub(crate) struct Upload(Option<Rc<RefCell<Reading>>>);

struct Reading {
    body: Inbound,
    has_ended: bool,
    bytes_left: u64,
    /// The bytes that complete the declared length. In HTTP/2 more may follow, and then the service
    /// must not have a complete request.
    last: Option<Bytes>,
    /// All bytes that the present attempt has read, if they are kept.
    copy: Option<Vec<u8>>,
    /// The bytes of an earlier attempt, or those that were read ahead or wait at the checkpoint. They come first.
    repeated: Bytes,
    /// The wait at the checkpoint, or for the service's `100 Continue`. hyper sends the client its own at the first
    /// read.
    consent: Option<LocalBoxFuture<'static, Result<(), UploadError>>>,
    checkpoint: Option<Checkpoint>,
    backlog: Backlog,
    budget: Budget,
    watch: Rc<Watch>,
    /// The phase in which the gate waits for the client.
    pause: Phase,
    report: Rc<UploadReport>,
}

impl Upload {
    pub(crate) fn new(
        body: Inbound,
        max_bytes: Option<u64>,
        budget: Budget,
        watch: Rc<Watch>,
        pause: Phase,
    ) -> Self {
        Self(Some(Rc::new(RefCell::new(Reading {
            body,
            has_ended: false,
            bytes_left: max_bytes.unwrap_or(u64::MAX),
            last: None,
            copy: None,
            repeated: Bytes::new(),
            consent: None,
            checkpoint: None,
            backlog: Backlog::default(),
            budget,
            watch,
            pause,
            report: Rc::default(),
        }))))
    }

    pub(crate) fn report(&self) -> Option<Rc<UploadReport>> {
        self.with(|reading| reading.report.clone())
    }

    pub(crate) fn set_checkpoint(&self, checkpoint: Checkpoint) {
        self.with(|reading| reading.checkpoint = Some(checkpoint));
    }

    /// Returns its length if that is known, and so small that a socket takes the body at once.
    pub(crate) fn short_length(&self) -> Option<usize> {
        let length = usize::try_from(self.size_hint().exact()?).ok();
        length.filter(|&length| length <= SMALL_READ_BYTES)
    }

    /// Returns true if the whole body can be read without a wait.
    pub(crate) fn has_arrived(&self) -> bool {
        self.with(Reading::read_ahead).unwrap_or(true)
    }

    /// Keeps the bytes of the attempt that begins, for [`Self::rewind`].
    pub(crate) fn keep_copy(&self) {
        self.with(|reading| reading.copy = Some(Vec::new()));
    }

    pub(crate) fn forget_copy(&self) {
        self.with(|reading| reading.copy = None);
    }

    /// Returns to the first byte. Returns false if the bytes are gone.
    pub(crate) fn rewind(&self) -> bool {
        let rewound = self.with(|reading| {
            let Some(mut copy) = reading.copy.take() else {
                return false;
            };
            copy.extend_from_slice(&reading.repeated);
            reading.repeated = copy.into();
            true
        });
        rewound.unwrap_or(true)
    }

    /// Lets the service decide about `Expect: 100-continue` if both sides speak HTTP/1.1, where
    /// nothing else can stop a body. Otherwise it removes the header.
    pub(crate) fn pass_expectation(&self, request: &mut Request<Self>, is_http1: bool) {
        self.with(|reading| {
            if !request.headers().contains_key(EXPECT) {
                return;
            }
            if !(is_http1 && expects_continue(request.headers())) {
                request.headers_mut().remove(EXPECT);
                return;
            }
            let consent = Arc::new(Notify::new());
            let given = timeout(CONSENT_TIMEOUT, consent.clone().notified_owned());
            reading.consent = Some(given.map(|_| Ok(())).boxed_local());
            hyper::ext::on_informational(request, move |response| {
                if response.status() == StatusCode::CONTINUE {
                    consent.notify_one();
                }
            });
        });
    }

    fn with<T>(&self, action: impl FnOnce(&mut Reading) -> T) -> Option<T> {
        self.0
            .as_ref()
            .map(|reading| action(&mut reading.borrow_mut()))
    }
}

impl Reading {
    /// Returns the next bytes for the service.
    fn poll_next(&mut self, cx: &mut Context<'_>) -> Poll<Result<Option<Bytes>, UploadError>> {
        ready!(self.backlog.poll_room(&self.budget, cx));
        if let Some(consent) = &mut self.consent {
            let decision = ready!(consent.poll_unpin(cx));
            self.consent = None;
            decision?;
        }
        let is_new = self.repeated.is_empty();
        let read = if is_new {
            self.poll_client(cx)
        } else {
            Poll::Ready(Ok(Some(take(&mut self.repeated))))
        };
        let Poll::Ready(read) = read else {
            self.watch.advance(Phase::Deciding, self.pause);
            self.watch.has_waiting_upload.set(false);
            self.report.note_wait();
            return Poll::Pending;
        };
        self.watch.advance(self.pause, Phase::Deciding);
        self.watch.note_progress();
        self.report.note_move();
        let data = read.inspect_err(|&error| self.report.error.set(Some(error)))?;
        if let Some(checkpoint) = &self.checkpoint
            && let Some(part) = data.as_ref().filter(|_| is_new)
            && let Some(consent) = checkpoint.submit(part.clone(), self.report.bytes())
        {
            self.repeated = part.clone();
            self.consent = Some(consent);
            return self.poll_next(cx);
        }
        if let Some((copy, data)) = self.copy.as_mut().zip(data.as_ref()) {
            if copy.len() + data.len() <= MAX_COPY_BYTES {
                copy.extend_from_slice(data);
            } else {
                self.copy = None;
            }
        }
        let is_last = self.is_complete();
        self.watch.has_waiting_upload.set(!is_last);
        Poll::Ready(Ok(
            data.map(|part| self.backlog.issue(part, is_last, &self.budget))
        ))
    }

    /// Takes the first part from the client, if it is there and nothing has to permit it. Returns true if it is the last.
    fn read_ahead(&mut self) -> bool {
        if self.consent.is_some() || self.checkpoint.is_some() {
            return false;
        }
        if self.repeated.is_empty() {
            match self.poll_client(&mut Context::from_waker(Waker::noop())) {
                Poll::Ready(Ok(part)) => self.repeated = part.unwrap_or_default(),
                Poll::Ready(Err(error)) => {
                    self.report.error.set(Some(error));
                    self.consent = Some(ready(Err(error)).boxed_local());
                    return false;
                }
                Poll::Pending => {}
            }
        }
        self.has_ended
    }

    fn is_complete(&self) -> bool {
        self.has_ended && self.held_bytes() == 0
    }

    fn poll_client(&mut self, cx: &mut Context<'_>) -> Poll<Result<Option<Bytes>, UploadError>> {
        while !self.has_ended {
            let frame = ready!(Pin::new(&mut self.body).poll_frame(cx));
            let frame = frame.transpose().map_err(|_| UploadError::Malformed)?;
            let Some(Ok(data)) = frame.map(Frame::into_data) else {
                self.has_ended = true;
                break;
            };
            let left = self.bytes_left.checked_sub(data.len() as u64);
            self.bytes_left = left.ok_or(UploadError::TooLarge)?;
            self.report.bytes.update(|bytes| bytes + data.len() as u64);
            self.has_ended = self.body.is_end_stream();
            if self.body.size_hint().exact() != Some(0) {
                return Poll::Ready(Ok(Some(data)));
            }
            self.last = Some(data);
        }
        Poll::Ready(Ok(self.last.take()))
    }

    /// Returns the number of bytes that have left `body`, and are still to be sent.
    fn held_bytes(&self) -> u64 {
        (self.repeated.len() + self.last.as_ref().map_or(0, Bytes::len)) as u64
    }
}

impl Body for Upload {
    type Data = Bytes;
    type Error = UploadError;

    fn poll_frame(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, UploadError>>> {
        let next = self.with(|reading| reading.poll_next(cx));
        let data = ready!(next.unwrap_or(Poll::Ready(Ok(None))))?;
        Poll::Ready(data.map(|data| Ok(Frame::data(data))))
    }

    fn is_end_stream(&self) -> bool {
        self.with(|reading| reading.is_complete()).unwrap_or(true)
    }

    fn size_hint(&self) -> SizeHint {
        let length =
            self.with(|reading| Some(reading.body.size_hint().exact()? + reading.held_bytes()));
        length
            .unwrap_or(Some(0))
            .map(SizeHint::with_exact)
            .unwrap_or_default()
    }
}
