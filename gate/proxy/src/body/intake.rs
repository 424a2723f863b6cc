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

use super::budget::{Budget, Holding};
use crate::body::heads::Heads;

/// The bytes after which a connection yields, so that the inboxes can take their frames out of h2.
const MAX_TURN_BYTES: usize = 32 << 10;
/// The budget of h2 for small frames, which the turns replace. h2 never refunds the frames of a
/// cancelled stream, so any smaller budget would end a shared connection sooner or later.
pub(crate) const DATA_FRAME_BUDGET: usize = usize::MAX;
/// The part of the budget that the uploads of one worker may take, above which [`ASSURED_BYTES`] applies.
const CROWDED_DIVISOR: usize = 4;
/// The waiting bytes up to which a client's connection is read unless the budget is used up.
const ASSURED_BYTES: usize = 1 << 20;

/// The connections of a worker that wait for room in the budget.
pub(crate) struct Backlog {
    pub(crate) budget: Budget,
    /// The bytes in the inboxes of the worker's clients.
    upload_bytes: Cell<usize>,
    /// The connections that have paused since the last sweep, each once.
    paused: RefCell<Vec<Weak<Intake>>>,
}

impl Backlog {
    pub(crate) fn new(budget: Budget) -> Self {
        Self {
            budget,
            upload_bytes: Cell::new(0),
            paused: RefCell::default(),
        }
    }

    /// Lets the paused connections try again, since others may have made room.
    pub(crate) fn sweep(&self) {
        for intake in self.paused.take().iter().filter_map(Weak::upgrade) {
            intake.paused.take().into_iter().for_each(Waker::wake);
        }
    }
}

/// The reading of one connection.
pub(crate) struct Intake {
    backlog: Rc<Backlog>,
    /// The bytes in the inboxes of its streams.
    held: RefCell<Holding>,
    /// The heads that have arrived, if the peer is a client.
    pub(crate) heads: Option<RefCell<Heads>>,
    /// True if the last read found no bytes, so h2 has seen all frames that have arrived.
    pub(crate) is_drained: Cell<bool>,
    /// The number of bodies for whose next bytes a slot of a service is waiting.
    urgent_bodies: Cell<u32>,
    turn_bytes: Cell<usize>,
    has_read: Cell<bool>,
    /// The connection's task, while it is in [`Backlog::paused`].
    paused: RefCell<Option<Waker>>,
}

impl Intake {
    /// Returns the intake of a connection to a service. Clients share that, so it pauses only at the end of the budget.
    pub(crate) fn of_service(backlog: Rc<Backlog>) -> Self {
        Self {
            held: backlog.budget.holding().into(),
            backlog,
            heads: None,
            is_drained: Cell::new(false),
            urgent_bodies: Cell::new(0),
            turn_bytes: Cell::new(0),
            has_read: Cell::new(false),
            paused: RefCell::default(),
        }
    }

    pub(crate) fn of_client(backlog: Rc<Backlog>) -> Self {
        Self {
            heads: Some(RefCell::default()),
            ..Self::of_service(backlog)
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
        self.held.borrow_mut().add(bytes);
        if self.is_of_client() {
            self.backlog.upload_bytes.update(|held| held + bytes);
        }
    }

    pub(super) fn release(&self, bytes: usize) {
        self.held.borrow_mut().release(bytes);
        if self.is_of_client() {
            self.backlog.upload_bytes.update(|held| held - bytes);
        }
        self.wake();
    }

    const fn is_of_client(&self) -> bool {
        self.heads.is_some()
    }

    fn wake(&self) {
        self.paused.borrow().iter().for_each(Waker::wake_by_ref);
    }

    fn must_pause(&self) -> bool {
        let (own, budget) = (self.held.borrow().bytes(), &self.backlog.budget);
        if own > 0 && budget.held() >= budget.max() {
            budget.note_shortage();
            return true;
        }
        own > ASSURED_BYTES
            && self.is_of_client()
            && self.urgent_bodies.get() == 0
            && self.backlog.upload_bytes.get() > budget.max() / CROWDED_DIVISOR
    }

    fn poll_room(self: &Rc<Self>, cx: &Context<'_>) -> Poll<()> {
        if self.turn_bytes.get() >= MAX_TURN_BYTES {
            cx.waker().wake_by_ref();
            return Poll::Pending;
        }
        if self.must_pause() {
            if self.paused.replace(Some(cx.waker().clone())).is_none() {
                self.backlog.paused.borrow_mut().push(Rc::downgrade(self));
            }
            return Poll::Pending;
        }
        Poll::Ready(())
    }
}

/// While it exists, a connection pauses only at the end of the budget.
pub(super) struct Urgency(Rc<Intake>);

impl Urgency {
    pub(super) fn new(intake: Rc<Intake>) -> Self {
        intake.urgent_bodies.update(|count| count + 1);
        intake.wake();
        Self(intake)
    }
}

impl Drop for Urgency {
    fn drop(&mut self) {
        self.0.urgent_bodies.update(|count| count - 1);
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
        self.intake.is_drained.set(false);
        ready!(self.intake.poll_room(cx));
        let start = buffer.filled().len();
        let read = Pin::new(&mut self.transport).poll_read(cx, buffer);
        self.intake.is_drained.set(read.is_pending());
        ready!(read)?;
        let read = &buffer.filled()[start..];
        if let Some(heads) = &self.intake.heads {
            heads.borrow_mut().read(read);
        }
        self.intake.turn_bytes.update(|bytes| bytes + read.len());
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
    fn connections_pause_above_their_assured_bytes_and_at_the_end_of_the_budget() {
        const MAX: usize = 256 << 20;
        let backlog = Rc::new(Backlog::new(Budget::new(MAX)));
        let all = [
            Intake::of_client,
            Intake::of_client,
            Intake::of_client,
            Intake::of_service,
        ];
        let all = all.map(|new| Rc::new(new(backlog.clone())));
        let [heavy, light, _empty, service] = &all;
        let cx = Context::from_waker(Waker::noop());
        let are_read = || {
            all.each_ref()
                .map(|intake| intake.poll_room(&cx).is_ready())
        };
        heavy.hold(MAX / CROWDED_DIVISOR);
        assert_eq!(are_read(), [true; 4]);
        light.hold(ASSURED_BYTES);
        service.hold(2 * ASSURED_BYTES);
        assert_eq!(are_read(), [false, true, true, true]);
        assert_eq!(backlog.budget.shortages(), 0);
        service.hold(MAX);
        assert_eq!(are_read(), [false, false, true, false]);
        assert_eq!(backlog.paused.borrow().len(), 3);
        service.release(MAX);
        heavy.release(4 * ASSURED_BYTES);
        assert_eq!(are_read(), [true; 4]);
    }
}
