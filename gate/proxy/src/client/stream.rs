//! A client's socket, which reports its progress and can take bytes back.

use std::{
    io::{self, IoSlice},
    pin::Pin,
    rc::Rc,
    task::{Context, Poll, ready},
};

use bytes::{Bytes, BytesMut};
use tokio::{
    io::{AsyncRead, AsyncReadExt as _, AsyncWrite, ReadBuf},
    net::TcpStream,
};

use super::half_close::HalfClosed;
use crate::{
    body::allowance::replay,
    socket::Socket,
    watch::{Phase, Watch},
};

/// The size of a read while the protocol is unknown.
const FIRST_READ_BYTES: usize = 2_048;

/// A connection, with or without TLS.
pub(super) trait Transport: AsyncRead + AsyncWrite + Unpin {}

impl<T: AsyncRead + AsyncWrite + Unpin> Transport for T {}

pub(super) struct ClientStream {
    socket: Socket,
    /// Bytes that the next reads return first.
    unread: Bytes,
    watch: Rc<Watch>,
    is_tls: bool,
    has_ended: bool,
    half_closed: Option<Box<HalfClosed>>,
}

impl ClientStream {
    pub(super) fn new(socket: TcpStream, watch: Rc<Watch>, is_tls: bool) -> Self {
        let socket = Socket::new(socket);
        watch.send_queue.get_or_init(|| socket.send_queue());
        Self {
            socket,
            unread: Bytes::new(),
            watch,
            is_tls,

            has_ended: false,
            half_closed: None,
        }
    }

    /// Reads until `decide` returns a result, and the number of bytes that it has used. The other
    /// bytes stay unread.
    pub(super) async fn peek<T>(
        &mut self,
        decide: impl Fn(&[u8]) -> Option<(T, usize)>,
    ) -> io::Result<T> {
        let mut seen = BytesMut::from(std::mem::take(&mut self.unread));
        loop {
            if let Some((result, used)) = decide(&seen) {
                self.unread = seen.freeze().slice(used..);
                return Ok(result);
            }
            if seen.is_empty() {
                self.watch.enter(Phase::Idle);
            }
            seen.reserve(FIRST_READ_BYTES);
            if self.read_buf(&mut seen).await? == 0 {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
        }
    }

    /// Fails if an orderly close, also that of TLS, would make a part of a response look complete.
    fn check_intact(&self) -> io::Result<()> {
        if self.watch.ends_by_close.get() && self.watch.cause().is_some() {
            return Err(io::ErrorKind::ConnectionAborted.into());
        }
        Ok(())
    }

    /// Holds the end of the client's bytes back while the client may still read a response.
    #[cold]
    fn poll_end(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        if !self.has_ended && self.half_closed.is_none() && !self.is_tls {
            self.half_closed = HalfClosed::probe(&self.socket, &self.watch);
        }
        if let Some(half_closed) = self.half_closed.as_mut().filter(|_| !self.has_ended) {
            ready!(half_closed.poll_end(&self.socket, self.watch.phase(), cx));
        }
        self.has_ended = true;
        Poll::Ready(())
    }

    fn note(&self, written: Poll<io::Result<usize>>) -> Poll<io::Result<usize>> {
        if written.is_ready() {
            self.watch.note_progress();
        }
        written
    }
}

impl Drop for ClientStream {
    /// Resets the connection if nothing else tells the client that its response is incomplete.
    fn drop(&mut self) {
        let is_responding = self.watch.ends_by_close.get()
            && (self.watch.phase() != Phase::Idle || !self.socket.try_flush());
        if is_responding || self.check_intact().is_err() {
            let _ = self.socket.with_stream(TcpStream::set_zero_linger);
        }
    }
}

impl AsyncRead for ClientStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if self.unread.is_empty() {
            let room = buffer.remaining();
            ready!(Pin::new(&mut self.socket).poll_read(cx, buffer))?;
            if buffer.remaining() == room {
                return self.poll_end(cx).map(Ok);
            }
        } else {
            replay(&mut self.unread, buffer);
        }
        match self.watch.phase() {
            Phase::Idle => self.watch.enter(Phase::Head),
            Phase::Tunnel => self.watch.note_progress(),
            _ => {}
        }
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for ClientStream {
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
        self.check_intact()?;
        let Self {
            half_closed, watch, ..
        } = &mut *self;
        if half_closed
            .as_mut()
            .is_some_and(|half_closed| half_closed.note_write(watch))
        {
            return Poll::Ready(Ok(1));
        }
        let written = Pin::new(&mut self.socket).poll_write_vectored(cx, slices);
        self.note(written)
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.check_intact()?;
        ready!(Pin::new(&mut self.socket).poll_shutdown(cx))?;
        self.watch.ends_by_close.set(false);
        Poll::Ready(Ok(()))
    }
}
