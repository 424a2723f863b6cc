//! The response of a service that has closed its connection during a request.

use std::{
    io::{self, ErrorKind, IoSlice},
    pin::Pin,
    task::{Context, Poll, ready},
};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// A transport that reports the peer's close only after its last byte has been read.
///
/// A service may refuse an upload and close. hyper would stop at the failed write, and lose the response.
pub(super) struct ReadToEnd<T> {
    transport: T,
    write_error: Option<ErrorKind>,
    is_read: bool,
}

impl<T: Unpin> ReadToEnd<T> {
    pub(super) const fn new(transport: T) -> Self {
        Self {
            transport,
            write_error: None,
            is_read: false,
        }
    }

    /// Writes, or returns `discarded` if the peer has closed.
    fn write<R>(
        &mut self,
        discarded: R,
        write: impl FnOnce(Pin<&mut T>) -> Poll<io::Result<R>>,
    ) -> Poll<io::Result<R>> {
        let closed = [ErrorKind::BrokenPipe, ErrorKind::ConnectionReset];
        Poll::Ready(match ready!(write(Pin::new(&mut self.transport))) {
            Err(error) if closed.contains(&error.kind()) && !self.is_read => {
                self.write_error.get_or_insert(error.kind());
                Ok(discarded)
            }
            written => written,
        })
    }
}

impl<T: AsyncRead + Unpin> AsyncRead for ReadToEnd<T> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let room = buffer.remaining();
        ready!(Pin::new(&mut self.transport).poll_read(cx, buffer))?;
        self.is_read = buffer.remaining() == room;
        // The kernel reports a reset only once. It must not pass for the end of a response.
        if self.is_read && self.write_error == Some(ErrorKind::ConnectionReset) {
            return Poll::Ready(Err(ErrorKind::ConnectionReset.into()));
        }
        Poll::Ready(Ok(()))
    }
}

impl<T: AsyncWrite + Unpin> AsyncWrite for ReadToEnd<T> {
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
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let length = slices.iter().map(|slice| slice.len()).sum();
        self.write(length, |transport| {
            transport.poll_write_vectored(cx, slices)
        })
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.write((), |transport| transport.poll_flush(cx))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.transport).poll_shutdown(cx)
    }
}
