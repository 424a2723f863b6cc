//! The response that hyper writes by itself for a head that it cannot parse. It has no body, and hyper has no
//! way to change it, so the gate withholds it and sends its own.

use std::{
    cell::Cell,
    io,
    pin::Pin,
    task::{Context, Poll},
};

use http::StatusCode;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use super::stream::Transport;
use crate::proxy::watch::{Phase, Watch};

/// A transport that sends only the responses to requests which hyper has passed on.
pub(super) struct Filtered<'a> {
    pub(super) transport: Box<dyn Transport>,
    pub(super) watch: &'a Watch,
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
        Pin::new(&mut self.transport).poll_read(cx, buffer)
    }
}

impl AsyncWrite for Filtered<'_> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        if self.owes_response.get() {
            return Pin::new(&mut self.transport).poll_write(cx, bytes);
        }
        let code = bytes.split(|&byte| byte == b' ').nth(1);
        self.withheld = code.and_then(|code| StatusCode::from_bytes(code).ok());
        Poll::Ready(Ok(bytes.len()))
    }

    /// Notes the end of a response: hyper flushes only after it has written all that it holds.
    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        if matches!(self.watch.phase(), Phase::Idle | Phase::Head) {
            self.owes_response.set(false);
        }
        Pin::new(&mut self.transport).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.transport).poll_shutdown(cx)
    }
}
