//! A transport that belongs to hyper, and that the fast path borrows between two of hyper's requests.

use std::{
    io::{self, IoSlice},
    mem::take,
    pin::Pin,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    task::{Context, Poll, ready},
};

use bytes::Bytes;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use crate::body::allowance::{Allowance, replay};

/// hyper's handle. Dropping it closes the transport, unless that is borrowed.
pub(super) struct Owner<T>(Borrower<T>);

/// The handle of the fast path. Only one thread takes the lock; hyper demands it.
pub(super) struct Borrower<T>(Arc<Mutex<State<T>>>);

struct State<T> {
    /// Without it hyper waits. The borrower has to wake hyper's task when there is work for it.
    transport: Option<T>,
    /// The bytes that hyper reads first.
    unread: Bytes,
    /// True until hyper has written a request in place of one that the borrower has sent.
    awaits_stand_in: bool,
    /// True if hyper has written nothing since its last flush. It flushes whenever it is polled.
    is_flushed: bool,
    allowance: Allowance,
}

pub(super) fn share<T>(transport: T, allowance: Allowance) -> (Owner<T>, Borrower<T>) {
    let state = Arc::new(Mutex::new(State {
        transport: Some(transport),
        unread: Bytes::new(),
        awaits_stand_in: false,
        // An earlier owner may have left bytes in the buffer of TLS.
        is_flushed: false,
        allowance,
    }));
    (Owner(Borrower(state.clone())), Borrower(state))
}

impl<T> Borrower<T> {
    /// Takes the transport, unless it is closed.
    pub(super) fn take(&self) -> Option<T> {
        self.lock().transport.take()
    }

    pub(super) fn give_back(&self, transport: T) {
        self.lock().transport = Some(transport);
    }

    /// Gives the transport back in the middle of a response. hyper's next write is discarded, and it then reads
    /// that response from its `start` on.
    pub(super) fn hand_over(&self, transport: T, start: Bytes) {
        let mut state = self.lock();
        state.transport = Some(transport);
        state.unread = start;
        state.awaits_stand_in = true;
    }

    /// Takes the transport for good if hyper's buffers have grown, with the allowance for its next owner.
    pub(super) fn take_from_grown(&self) -> Option<(T, Allowance)> {
        let mut state = self.lock();
        let allowance = state
            .allowance
            .successor()
            .filter(|_| state.unread.is_empty())?;
        Some((state.transport.take()?, allowance))
    }

    fn lock(&self) -> MutexGuard<'_, State<T>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl<T: Unpin> State<T> {
    fn poll<R>(&mut self, poll: impl FnOnce(Pin<&mut T>) -> Poll<R>) -> Poll<R> {
        self.transport
            .as_mut()
            .map(Pin::new)
            .map_or(Poll::Pending, poll)
    }
}

impl<T> Drop for Owner<T> {
    fn drop(&mut self) {
        self.0.take();
    }
}

impl<T: AsyncRead + Unpin> AsyncRead for Owner<T> {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let state = &mut *self.0.lock();
        if state.awaits_stand_in {
            return Poll::Pending;
        }
        if state.unread.is_empty() {
            let read = |transport| state.allowance.poll_read(transport, cx, buffer);
            return state.transport.as_mut().map_or(Poll::Pending, read);
        }
        replay(&mut state.unread, buffer);
        Poll::Ready(Ok(()))
    }
}

impl<T: AsyncWrite + Unpin> AsyncWrite for Owner<T> {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(cx, &[IoSlice::new(bytes)])
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let mut state = self.0.lock();
        if take(&mut state.awaits_stand_in) {
            cx.waker().wake_by_ref();
            return Poll::Ready(Ok(slices.iter().map(|slice| slice.len()).sum()));
        }
        state.is_flushed = false;
        state.poll(|transport| transport.poll_write_vectored(cx, slices))
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let mut state = self.0.lock();
        if !state.is_flushed {
            ready!(state.poll(|transport| transport.poll_flush(cx)))?;
            state.is_flushed = true;
        }
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.0.lock().poll(|transport| transport.poll_shutdown(cx))
    }
}
