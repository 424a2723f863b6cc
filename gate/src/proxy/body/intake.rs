//! The pace at which a connection with HTTP/2 is read. It bounds the memory of received bodies.

use std::{
    cell::{Cell, RefCell},
    future::poll_fn,
    io::{self, IoSlice},
    pin::Pin,
    rc::{Rc, Weak},
    task::{Context, Poll, Waker, ready},
};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// The bytes after which a connection yields, so that the inboxes can take their frames out of h2.
const MAX_TURN_BYTES: usize = 32 << 10;
/// The budget of h2 for small frames, which the turns replace. h2 never refunds the frames of a
/// cancelled stream, so any smaller budget would end a shared connection sooner or later.
pub(crate) const DATA_FRAME_BUDGET: usize = usize::MAX;
/// The waiting bytes of all clients of a worker, above which [`ASSURED_BYTES`] applies.
const MAX_BACKLOG_BYTES: usize = 64 << 20;
/// The waiting bytes up to which a client's connection is read in any case.
const ASSURED_BYTES: usize = 1 << 20;

/// The bytes of requests that wait for services, over all connections of a worker.
#[derive(Default)]
pub(crate) struct Backlog {
    bytes: Cell<usize>,
    /// The connections that have paused since the last sweep, each once.
    paused: RefCell<Vec<Weak<Intake>>>,
}

impl Backlog {
    /// Lets the paused connections try again, since others may have made room.
    pub(crate) fn sweep(&self) {
        for intake in self.paused.take().iter().filter_map(Weak::upgrade) {
            intake.paused.take().into_iter().for_each(Waker::wake);
        }
    }
}

/// The reading of one connection. By default it never pauses, as befits one that clients share.
#[derive(Default)]
pub(crate) struct Intake {
    backlog: Option<Rc<Backlog>>,
    /// The bytes in the inboxes of its streams.
    held_bytes: Cell<usize>,
    turn_bytes: Cell<usize>,
    has_read: Cell<bool>,
    /// The connection's task, while it is in [`Backlog::paused`].
    paused: RefCell<Option<Waker>>,
}

impl Intake {
    pub(crate) fn within(backlog: Rc<Backlog>) -> Self {
        Self {
            backlog: Some(backlog),
            ..Self::default()
        }
    }

    /// Runs the work of the connection. Each poll is one turn.
    pub(crate) async fn in_turns<F: Future>(&self, mut work: Pin<&mut F>) -> F::Output {
        poll_fn(|cx| {
            self.turn_bytes.set(0);
            work.as_mut().poll(cx)
        })
        .await
    }

    /// Returns true if bytes have arrived since the last call.
    pub(crate) fn take_has_read(&self) -> bool {
        self.has_read.take()
    }

    pub(super) fn hold(&self, bytes: usize) {
        self.counts()
            .for_each(|count| count.update(|held| held + bytes));
    }

    pub(super) fn release(&self, bytes: usize) {
        self.counts()
            .for_each(|count| count.update(|held| held - bytes));
        self.paused.borrow().iter().for_each(Waker::wake_by_ref);
    }

    fn counts(&self) -> impl Iterator<Item = &Cell<usize>> {
        let of_worker = self.backlog.iter().map(|backlog| &backlog.bytes);
        of_worker.chain([&self.held_bytes])
    }

    fn poll_room(self: &Rc<Self>, cx: &Context<'_>) -> Poll<()> {
        if self.turn_bytes.get() >= MAX_TURN_BYTES {
            cx.waker().wake_by_ref();
            return Poll::Pending;
        }
        if self.held_bytes.get() > ASSURED_BYTES
            && let Some(backlog) = &self.backlog
            && backlog.bytes.get() > MAX_BACKLOG_BYTES
        {
            if self.paused.replace(Some(cx.waker().clone())).is_none() {
                backlog.paused.borrow_mut().push(Rc::downgrade(self));
            }
            return Poll::Pending;
        }
        Poll::Ready(())
    }
}

/// A transport that is read at the pace of its intake.
pub(crate) struct Paced<T> {
    pub(crate) transport: T,
    pub(crate) intake: Rc<Intake>,
}

impl<T: AsyncRead + Unpin> AsyncRead for Paced<T> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        ready!(self.intake.poll_room(cx));
        let room = buffer.remaining();
        ready!(Pin::new(&mut self.transport).poll_read(cx, buffer))?;
        self.intake
            .turn_bytes
            .update(|bytes| bytes + room - buffer.remaining());
        self.intake.has_read.set(true);
        Poll::Ready(Ok(()))
    }
}

impl<T: AsyncWrite + Unpin> AsyncWrite for Paced<T> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.transport).poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.transport).poll_write_vectored(cx, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.transport.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.transport).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.transport).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_backlog_pauses_only_connections_above_their_assured_bytes() {
        let backlog = Rc::<Backlog>::default();
        let [heavy, light] = [(); 2].map(|()| Rc::new(Intake::within(backlog.clone())));
        let cx = Context::from_waker(Waker::noop());
        let are_read = || [&heavy, &light].map(|intake| intake.poll_room(&cx).is_ready());
        heavy.hold(MAX_BACKLOG_BYTES);
        assert_eq!(are_read(), [true, true]);
        light.hold(ASSURED_BYTES);
        assert_eq!(are_read(), [false, true]);
        light.hold(1);
        assert_eq!(are_read(), [false, false]);
        assert_eq!(backlog.paused.borrow().len(), 2);
        heavy.release(2 * ASSURED_BYTES);
        assert_eq!(are_read(), [true, true]);
    }
}
