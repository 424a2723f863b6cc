//! The response that hyper writes by itself for a head that it cannot parse. It has no body, and hyper has no
//! way to change it, so the gate withholds it and sends its own.

use std::{
    cell::Cell,
    io::{self, IoSlice},
    pin::Pin,
    task::{Context, Poll, ready},
};

use bytes::Bytes;
use http::StatusCode;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use super::stream::Transport;
use crate::proxy::{
    socket::replay,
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
    /// The status of the response that was not sent.
    pub(super) withheld: Option<StatusCode>,
}

impl AsyncRead for Filtered<'_> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if self.unread.is_empty() {
            return Pin::new(&mut self.transport).poll_read(cx, buffer);
        }
        replay(&mut self.unread, buffer);
        Poll::Ready(Ok(()))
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
        let head = slices.first().map_or(&[][..], |head| head);
        let code = head.split(|&byte| byte == b' ').nth(1);
        self.withheld = code.and_then(|code| StatusCode::from_bytes(code).ok());
        Poll::Ready(Ok(head.len()))
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    /// Notes the end of a response: hyper flushes only after it has written all that it holds.
    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        if matches!(self.watch.phase(), Phase::Idle | Phase::Head) {
            self.owes_response.set(false);
        }
        if !self.is_flushed.get() {
            ready!(Pin::new(&mut self.transport).poll_flush(cx))?;
            self.is_flushed.set(true);
        }
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.transport).poll_shutdown(cx)
    }
}
