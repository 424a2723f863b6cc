//! The received part of a body in HTTP/2.
//!
//! h2 needs about 256 bytes for each unread frame, however small. So frames are taken out as they
//! arrive, and small ones are joined. The window opens only when the bytes are read, and bounds them.

use std::{
    cell::RefCell,
    collections::VecDeque,
    future::poll_fn,
    mem::take,
    rc::Rc,
    task::{Context, Poll, Waker, ready},
};

use bytes::Bytes;
use h2::RecvStream;
use http::HeaderMap;
use http_body::Frame;

use super::{
    Incomplete,
    intake::{Intake, Urgency},
};
use crate::task::Task;

/// The size below which waiting frames are copied together.
const MIN_CHUNK_BYTES: usize = 8 << 10;

pub(super) struct Inbox {
    received: Rc<RefCell<Received>>,
    /// The task that takes the frames, unless all came with the head.
    _receiver: Option<Task>,
}

struct Received {
    stream: RecvStream,
    intake: Rc<Intake>,
    chunks: Chunks,
    /// The unread part of the declared length.
    bytes_left: Option<u64>,
    /// The end that follows the chunks, with the unread trailers.
    end: Option<Result<Option<HeaderMap>, Incomplete>>,
    reader: Option<Waker>,
    is_urgent: bool,
    /// Present while the reader of an urgent body waits for bytes.
    urgency: Option<Urgency>,
}

impl Inbox {
    pub(super) fn new(stream: RecvStream, length: Option<u64>, intake: Rc<Intake>) -> Self {
        let mut received = Received {
            stream,
            intake,
            chunks: Chunks::default(),
            bytes_left: length,
            end: None,
            reader: None,
            is_urgent: false,
            urgency: None,
        };
        let first = received.poll_end(&mut Context::from_waker(Waker::noop()));
        let received = Rc::new(RefCell::new(received));
        let _receiver = first.is_pending().then(|| {
            let received = received.clone();
            Task::spawn(poll_fn(move |cx| received.borrow_mut().poll_end(cx)))
        });
        Self {
            received,
            _receiver,
        }
    }

    pub(super) fn poll_frame(
        &self,
        cx: &Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Incomplete>>> {
        let received = &mut *self.received.borrow_mut();
        if let Some(chunk) = received.chunks.pop() {
            received.release(chunk.len());
            return Poll::Ready(Some(Ok(Frame::data(chunk))));
        }
        match &mut received.end {
            Some(Ok(trailers)) => Poll::Ready(trailers.take().map(Frame::trailers).map(Ok)),
            Some(Err(error)) => Poll::Ready(Some(Err(*error))),
            None => {
                received.reader = Some(cx.waker().clone());
                if received.is_urgent && received.urgency.is_none() {
                    received.urgency = Some(Urgency::new(received.intake.clone()));
                }
                Poll::Pending
            }
        }
    }

    pub(super) fn make_urgent(&self) {
        self.received.borrow_mut().is_urgent = true;
    }

    /// Returns true if the body is complete, and all of it has been read.
    pub(super) fn is_read(&self) -> bool {
        let received = self.received.borrow();
        received.chunks.bytes == 0 && matches!(received.end, Some(Ok(None)))
    }

    pub(super) fn bytes_left(&self) -> Option<u64> {
        self.received.borrow().bytes_left
    }
}

impl Received {
    /// Takes all frames that have arrived, and wakes the reader.
    fn poll_end(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        if let Some(reader) = self.reader.take() {
            reader.wake();
        }
        let end = ready!(self.poll_trailers(cx)).map_err(|error| Incomplete {
            reset: error
                .reason()
                .filter(|_| error.is_reset() && error.is_remote()),
        });
        self.end = Some(end);
        self.urgency = None;
        Poll::Ready(())
    }

    fn poll_trailers(
        &mut self,
        cx: &mut Context<'_>,
    ) -> Poll<Result<Option<HeaderMap>, h2::Error>> {
        while let Some(data) = ready!(self.stream.poll_data(cx)?) {
            self.urgency.take_if(|_| !data.is_empty());
            self.intake.hold(data.len());
            self.chunks.push(data);
        }
        self.stream.poll_trailers(cx)
    }

    fn release(&mut self, bytes: usize) {
        self.bytes_left = self
            .bytes_left
            .map(|left| left.saturating_sub(bytes as u64));
        self.intake.release(bytes);
        // This fails only if h2 has released the bytes of a closed stream itself.
        let _ = self.stream.flow_control().release_capacity(bytes);
    }
}

impl Drop for Received {
    fn drop(&mut self) {
        if self.chunks.bytes > 0 {
            self.release(self.chunks.bytes);
        }
    }
}

/// A queue of bytes. Apart from the first chunk, at least every second one has [`MIN_CHUNK_BYTES`].
#[derive(Default)]
struct Chunks {
    closed: VecDeque<Bytes>,
    /// The last chunk, which still takes small frames.
    open: Vec<u8>,
    bytes: usize,
}

impl Chunks {
    fn push(&mut self, data: Bytes) {
        let is_first = self.bytes == 0 && !data.is_empty();
        let stays_whole = is_first || data.len() >= MIN_CHUNK_BYTES;
        self.bytes += data.len();
        if stays_whole || self.open.len() >= MIN_CHUNK_BYTES {
            self.close();
        }
        if stays_whole {
            self.closed.push_back(data);
        } else {
            self.open.extend_from_slice(&data);
        }
    }

    fn pop(&mut self) -> Option<Bytes> {
        if self.closed.is_empty() {
            self.close();
        }
        self.closed
            .pop_front()
            .inspect(|chunk| self.bytes -= chunk.len())
    }

    fn close(&mut self) {
        if !self.open.is_empty() {
            self.closed
                .push_back(take(&mut self.open).into_boxed_slice().into());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bytes_keep_their_order_in_few_chunks() {
        for seed in 0..20 {
            let mut random = fastrand::Rng::with_seed(seed);
            let mut chunks = Chunks::default();
            let (mut written, mut read) = (Vec::new(), Vec::new());
            for _ in 0..300 {
                let longest = 1 << random.u32(..15);
                let data = vec![random.u8(..); random.usize(..longest)];
                written.extend_from_slice(&data);
                chunks.push(data.into());
                if random.u64(..20) < seed {
                    read.extend(chunks.pop());
                }
                assert!(
                    chunks.closed.len() <= 1 + 2 * chunks.bytes / MIN_CHUNK_BYTES,
                    "seed {seed}"
                );
            }
            read.extend(std::iter::from_fn(|| chunks.pop()));
            assert!(read.concat() == written && chunks.bytes == 0, "seed {seed}");
        }
    }
}
