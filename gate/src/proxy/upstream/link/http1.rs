//! A connection to an endpoint with HTTP/1.1.

use std::{
    cell::RefCell,
    future::poll_fn,
    io::{self, ErrorKind},
    pin::Pin,
    rc::{Rc, Weak},
    task::{Context, Poll, Waker, ready},
    time::Duration,
};

use futures::{
    FutureExt as _,
    future::{Fuse, LocalBoxFuture},
};
use http::{HeaderMap, HeaderName, Request};
use hyper::client::conn::http1::{Builder, SendRequest};
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use super::{Failure, MAX_HEAD_BYTES, NoLink, Sent, logged};
use crate::proxy::{
    body::Inbound,
    exchange::hints::Hints,
    task::Task,
    upstream::{dial::open, service::Target, upload::Upload},
};

const KEEP_ALIVE: HeaderName = HeaderName::from_static("keep-alive");
/// The most that is read at once.
const MAX_READ_BYTES: usize = 128 << 10;

/// The time by which the gate closes an unused connection before the endpoint does.
const IDLE_MARGIN: Duration = Duration::from_secs(1);

/// A connection. Dropping it cancels its request.
pub(crate) struct Http1 {
    pub(crate) sender: SendRequest<Upload>,
    driver: Weak<RefCell<Driver>>,
    _task: Task,
}

/// The work of the connection, and the task that does it.
struct Driver {
    connection: Fuse<LocalBoxFuture<'static, ()>>,
    task: Waker,
}

impl Driver {
    fn poll(&mut self) -> Poll<()> {
        self.connection
            .poll_unpin(&mut Context::from_waker(&self.task))
    }
}

impl Http1 {
    pub(crate) async fn connect(target: &Target) -> Result<Self, NoLink> {
        let connected = logged(target, async {
            let transport = ReadToEnd::new(open(target, false).await?.into_inner());
            let (sender, connection) = Builder::new()
                .max_header_size(MAX_HEAD_BYTES as usize)
                .max_buf_size(MAX_READ_BYTES)
                .writev(false)
                .handshake(TokioIo::new(transport))
                .await?;
            let owned = Rc::new(RefCell::new(Driver {
                connection: connection.with_upgrades().map(drop).boxed_local().fuse(),
                task: Waker::noop().clone(),
            }));
            let driver = Rc::downgrade(&owned);
            let _task = Task::spawn(poll_fn(move |cx| {
                let mut driver = owned.borrow_mut();
                driver.task.clone_from(cx.waker());
                driver.poll()
            }));
            Ok(Self {
                sender,
                driver,
                _task,
            })
        });
        connected.await
    }

    /// Reads on in the caller's task, which can then forward the bytes while they are in the processor's cache.
    pub(crate) fn read_now(&self) {
        if let Some(driver) = self.driver.upgrade() {
            let _ = driver.borrow_mut().poll();
        }
    }

    pub(crate) fn send(
        &mut self,
        mut request: Request<Upload>,
    ) -> impl Future<Output = Sent> + use<> {
        if let Some(hints) = request.extensions_mut().remove::<Hints>() {
            hyper::ext::on_informational(&mut request, move |early| {
                hints.offer(early.status(), early.headers())
            });
        }
        self.sender
            .try_send_request(request)
            .map(|sent| match sent {
                Ok(response) => Ok(response.map(Inbound::from)),
                Err(mut error) => Err(match error.take_message() {
                    Some(request) => Failure::Unsent(Box::new(request.into_parts().0)),
                    None => Failure::Broken,
                }),
            })
    }
}

/// Returns the time for which the connection can safely stay unused, by `Keep-Alive: timeout=`.
pub(crate) fn announced_idle(headers: &HeaderMap) -> Option<Duration> {
    let lines = headers.get_all(KEEP_ALIVE).into_iter();
    let parameters = lines.flat_map(|line| line.to_str().unwrap_or_default().split(','));
    let seconds = parameters
        .filter_map(|parameter| parameter.split_once('='))
        .filter(|(name, _)| name.trim().eq_ignore_ascii_case("timeout"))
        .filter_map(|(_, value)| value.trim().trim_matches('"').parse().ok());
    let timeout = Duration::from_secs(seconds.min()?);
    Some(timeout - IDLE_MARGIN.min(timeout / 2))
}

/// A transport that reports the peer's close only after its last byte has been read.
///
/// A service may refuse an upload and close. hyper would stop at the failed write, and lose the response.
struct ReadToEnd<T> {
    transport: T,
    write_error: Option<ErrorKind>,
    is_read: bool,
}

impl<T: Unpin> ReadToEnd<T> {
    const fn new(transport: T) -> Self {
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
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.write(bytes.len(), |transport| transport.poll_write(cx, bytes))
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.write((), |transport| transport.poll_flush(cx))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.transport).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn idle_ms(text: &str) -> Option<u128> {
        let headers = HeaderMap::from_iter([(KEEP_ALIVE, text.parse().unwrap())]);
        announced_idle(&headers).map(|idle| idle.as_millis())
    }

    #[test]
    fn the_idle_time_is_below_the_announced_one_among_any_other_parameters() {
        let noise = ["max", "=", "7", " ", "\"", ",", "xtimeout", "-"];
        for seed in 0..200 {
            let mut random = fastrand::Rng::with_seed(seed);
            let mut other = || String::from_iter((0..6).map(|_| random.choice(noise).unwrap()));
            for (parameter, expected) in [
                ("timeout=5", Some(4_000)),
                (" Timeout = \"1\"", Some(500)),
                ("timeout=9, timeout=0", Some(0)),
                ("timeout=-1", None),
                ("timeout=99999999999999999999999", None),
            ] {
                let text = format!("{},{parameter},{}", other(), other());
                assert_eq!(idle_ms(&text), expected, "seed {seed}: {text}");
            }
        }
    }
}
