//! The response that hyper writes by itself for a head that it cannot parse. It has no body, and hyper has no
//! way to change it, so the gate withholds it and sends its own.

use std::{
    cell::Cell,
    io::{self, IoSlice},
    pin::Pin,
    task::{Context, Poll, ready},
};

use bytes::Bytes;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use super::stream::Transport;
use crate::{
    body::allowance::{Allowance, replay},
    exchange::answer::EndingRequest,
    watch::{Phase, Watch},
};

/// A transport that sends only the responses to requests which hyper has passed on.
pub(super) struct Filtered<'a> {
    pub(super) transport: Box<dyn Transport>,
    /// Bytes that the next reads return first.
    pub(super) unread: Bytes,
    pub(super) watch: &'a Watch,
    /// True while all that hyper has written is with the socket.
    pub(super) is_flushed: &'a Cell<bool>,
    /// True from the arrival of a request until its whole response has been written.
    pub(super) owes_response: &'a Cell<bool>,
    pub(super) ending: &'a EndingRequest,
    pub(super) allowance: Allowance,
    /// True if a response was not sent.
    pub(super) has_withheld: bool,
}

impl AsyncRead for Filtered<'_> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let this = &mut *self;
        if !this.unread.is_empty() {
            replay(&mut this.unread, buffer);
            return Poll::Ready(Ok(()));
        }
        match this.watch.phase() {
            Phase::Idle | Phase::Head => Allowance::poll_read_head(&mut this.transport, cx, buffer),
            _ => this.allowance.poll_read(&mut this.transport, cx, buffer),
        }
    }
}

impl AsyncWrite for Filtered<'_> {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(cx, &[IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        if self.owes_response.get() {
            self.is_flushed.set(false);
            return Pin::new(&mut self.transport).poll_write_vectored(cx, slices);
        }
        self.has_withheld = true;
        Poll::Ready(Ok(slices.iter().map(|slice| slice.len()).sum()))
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    /// Notes the end of a response: hyper flushes only after it has written all that it holds.
    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        if !self.is_flushed.get() {
            ready!(Pin::new(&mut self.transport).poll_flush(cx))?;
            self.is_flushed.set(true);
        }
        self.ending.end();
        if matches!(self.watch.phase(), Phase::Idle | Phase::Head) {
            self.owes_response.set(false);
        }
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.transport).poll_shutdown(cx)
    }
}
