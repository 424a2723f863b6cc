//! Time limits without timers. A connection or stream only notes its phase; one sweep over all of
//! them ends those that have stayed in a phase for too long.

use std::{
    cell::{Cell, OnceCell, RefCell},
    cmp::Reverse,
    future::poll_fn,
    pin::Pin,
    rc::{Rc, Weak},
    task::{Poll, Waker, ready},
    time::{Duration, Instant},
};

use crate::{cause::Cause, settings::Bounds, socket::SendQueue};

/// The interval of [`Watches::sweep`], and so the precision of the limits.
pub(crate) const SWEEP_INTERVAL: Duration = Duration::from_millis(200);
/// Number of sweeps without progress that make a [pause](Watch::has_paused).
const PAUSE_SWEEPS: u32 = 2;

/// The time without progress after which a body may have to make room for a new connection, or for other bodies.
const CROWDED_STALL: Duration = Duration::from_secs(1);
/// The part of the stalled bodies that one sweep ends when the budget is short.
const EVICTED_DIVISOR: usize = 16;
/// Maximum number of connections without a request that are examined for a new one. Each costs a system call.
const MAX_IDLE_CANDIDATES: usize = 8;

/// The event for which a connection or an HTTP/2 stream waits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Phase {
    /// The first byte of a request.
    Idle,
    /// The rest of a handshake, or of a request's head.
    Head,
    /// The head of the answer. The route's timeout bounds this phase.
    Deciding,
    /// The next part of the request's body, before the answer has begun.
    Uploading,
    /// The same for a stream of messages, which may be quiet for long.
    QuietUpload,
    /// The client's reading of the answer.
    Downloading,
    /// The next part of the answer, on a route with this timeout.
    Streaming(Duration),
    /// The same for a stream of messages, which may be quiet for long.
    QuietDownload(Duration),
    /// Bytes of a WebSocket.
    Tunnel,
    /// The end of the client's bytes, which the gate discards after its last response.
    Closing,
    /// The end of a connection with HTTP/2, whose streams have watches of their own.
    Multiplexing {
        has_streams: bool,
        /// True after GOAWAY.
        is_leaving: bool,
    },
}

impl Phase {
    fn limit(self, bounds: &Bounds, is_draining: bool) -> Duration {
        match self {
            Self::Idle | Self::Closing if is_draining => bounds.drain_idle,
            Self::Idle => bounds.idle,
            Self::Head => bounds.head,
            Self::Deciding => Duration::MAX,
            Self::Uploading | Self::Downloading | Self::Closing => bounds.stall,
            Self::Streaming(timeout) => bounds.stall.max(timeout),
            Self::QuietDownload(timeout) => bounds.tunnel_idle.max(timeout),
            Self::Tunnel | Self::QuietUpload => bounds.tunnel_idle,
            Self::Multiplexing {
                has_streams,
                is_leaving,
            } => match (has_streams, is_leaving) {
                (_, false) if is_draining => Duration::ZERO,
                (true, _) => Duration::MAX,
                (false, false) => bounds.idle,
                (false, true) => bounds.drain_idle,
            },
        }
    }

    /// Returns the cause for a request that ends at the limit. GOAWAY ends none.
    const fn cause(self) -> Option<Cause> {
        match self {
            Self::Head | Self::Uploading | Self::Downloading => Some(Cause::ClientStalled),
            Self::Streaming(_) => Some(Cause::ServiceStalled),
            Self::Idle | Self::Tunnel | Self::QuietUpload | Self::QuietDownload(_) => {
                Some(Cause::Idle)
            }
            Self::Deciding | Self::Closing | Self::Multiplexing { .. } => None,
        }
    }

    fn has_no_request(self) -> bool {
        match self {
            Self::Multiplexing { has_streams, .. } => !has_streams,
            other => matches!(other, Self::Idle | Self::Head | Self::Closing),
        }
    }
}

/// The phase of one connection or stream.
pub(crate) struct Watch {
    phase: Cell<Phase>,
    /// The number of sweeps since the last progress.
    age: Cell<u32>,
    is_expired: Cell<bool>,
    /// True while [`Self::until_sweep`] waits.
    awaits_sweep: Cell<bool>,
    /// The first cause for which the connection or stream ends early.
    cause: Cell<Option<Cause>>,
    /// True while only the close of the connection can mark the end of the response, as in HTTP/1.0.
    pub(crate) ends_by_close: Cell<bool>,
    /// True if the present response of a service goes to the client in chunks.
    pub(crate) is_chunked: Cell<bool>,
    /// True while a request's body may be long, and waits for the service and not for the client.
    pub(crate) has_waiting_upload: Cell<bool>,
    /// The time since which the gate has been reading a whole body into memory, for a limit.
    pub(crate) collects_since: Cell<Option<Instant>>,
    /// The watch of a stream's connection.
    connection: Option<Rc<Self>>,
    waker: RefCell<Waker>,
    /// The socket of a connection, which may hold the end of a response after its request has ended.
    pub(crate) send_queue: OnceCell<SendQueue>,
}

impl Watch {
    pub(crate) fn phase(&self) -> Phase {
        self.phase.get()
    }

    /// Begins a phase, unless it is the present one.
    pub(crate) fn enter(&self, phase: Phase) {
        if self.phase.replace(phase) != phase {
            self.age.set(0);
        }
    }

    /// Begins `next` if the phase is `present`.
    pub(crate) fn advance(&self, present: Phase, next: Phase) {
        if self.phase() == present {
            self.enter(next);
        }
    }

    /// Notes that bytes have moved. This extends neither a head, nor HTTP/2 without streams.
    pub(crate) fn note_progress(&self) {
        if !matches!(self.phase(), Phase::Head | Phase::Multiplexing { .. }) {
            self.age.set(0);
        }
    }

    /// Returns true if a whole interval between two sweeps has passed without progress.
    pub(crate) fn has_paused(&self) -> bool {
        self.age.get() >= PAUSE_SWEEPS
    }

    /// Ends the present [`Self::guard`], or the next one.
    pub(crate) fn expire(&self) {
        self.cause.update(|first| first.or(self.phase().cause()));
        self.is_expired.set(true);
        self.waker.borrow().wake_by_ref();
    }

    pub(crate) fn set_cause(&self, cause: Cause) {
        self.cause.update(|first| first.or(Some(cause)));
    }

    pub(crate) fn cause(&self) -> Option<Cause> {
        self.cause.get().or(self.connection().cause.get())
    }

    /// Returns true if the connection has to end at once, with all its streams.
    pub(crate) fn is_evicted(&self) -> bool {
        self.cause() == Some(Cause::Evicted)
    }

    fn connection(&self) -> &Self {
        self.connection.as_deref().unwrap_or(self)
    }

    /// Returns the time since the client last read, if the end of a response waits for it after the request has ended.
    fn pause_of_last_bytes(&self) -> Option<Duration> {
        let is_between_requests = self.phase().has_no_request() && self.phase() != Phase::Head;
        self.send_queue
            .get()
            .filter(|_| is_between_requests)?
            .pause()
    }

    fn is_stalled(&self) -> bool {
        matches!(
            self.phase(),
            Phase::Uploading | Phase::QuietUpload | Phase::Downloading
        ) && self.has_stood_still()
    }

    /// Returns the time for which bytes of a body have waited in the gate, if that is long.
    fn wasted_time(&self) -> Option<Duration> {
        if let Some(since) = self.collects_since.get() {
            // None of its bytes leave, however often a further one arrives.
            return Some(since.elapsed()).filter(|&time| time > CROWDED_STALL);
        }
        let has_buffers = match self.phase() {
            Phase::Uploading | Phase::Downloading => true,
            Phase::Deciding | Phase::Streaming(_) | Phase::QuietDownload(_) => {
                self.has_waiting_upload.get()
            }
            _ => false,
        };
        (has_buffers && self.has_stood_still()).then(|| SWEEP_INTERVAL * self.age.get())
    }

    /// Returns true if the client takes bytes from the kernel, which may hold so many that no write has followed yet.
    fn has_slow_reader(&self) -> bool {
        let pause = self.send_queue.get().and_then(SendQueue::pause);
        pause.is_some_and(|pause| pause <= CROWDED_STALL)
    }

    fn has_stood_still(&self) -> bool {
        SWEEP_INTERVAL * self.age.get() > CROWDED_STALL
    }

    fn evict(&self) {
        self.connection().set_cause(Cause::Evicted);
        self.connection().expire();
    }

    /// Runs `work`. Returns `None` if the watch expires first.
    pub(crate) fn guard<F: Future + Unpin>(
        &self,
        mut work: F,
    ) -> impl Future<Output = Option<F::Output>> {
        poll_fn(move |cx| {
            if self.is_expired.take() {
                return Poll::Ready(None);
            }
            self.waker.borrow_mut().clone_from(cx.waker());
            Pin::new(&mut work).poll(cx).map(Some)
        })
    }

    /// Runs `work` inside a [`Self::guard`]. Returns `None` if the next sweep comes first.
    pub(crate) fn until_sweep<F: Future + Unpin>(
        &self,
        mut work: F,
    ) -> impl Future<Output = Option<F::Output>> {
        self.awaits_sweep.set(true);
        poll_fn(move |cx| {
            if !self.awaits_sweep.get() {
                return Poll::Ready(None);
            }
            let output = ready!(Pin::new(&mut work).poll(cx));
            self.awaits_sweep.set(false);
            Poll::Ready(Some(output))
        })
    }
}

/// The watches of one worker, oldest first.
#[derive(Default)]
pub(crate) struct Watches(RefCell<Vec<Weak<Watch>>>);

impl Watches {
    /// Adds the watch of a connection, or of a stream on `connection`.
    pub(crate) fn add(&self, phase: Phase, connection: Option<Rc<Watch>>) -> Rc<Watch> {
        let watch = Rc::new(Watch {
            phase: Cell::new(phase),
            age: Cell::new(0),
            is_expired: Cell::new(false),
            awaits_sweep: Cell::new(false),
            cause: Cell::new(None),
            ends_by_close: Cell::new(false),
            is_chunked: Cell::new(false),
            has_waiting_upload: Cell::new(false),
            collects_since: Cell::new(None),
            send_queue: OnceCell::new(),
            connection,
            waker: RefCell::new(Waker::noop().clone()),
        });
        self.0.borrow_mut().push(Rc::downgrade(&watch));
        watch
    }

    /// Expires the watches that have passed their limit, and forgets those that have ended.
    pub(crate) fn sweep(&self, bounds: &Bounds, is_draining: bool) {
        self.0.borrow_mut().retain(|watch| {
            let Some(watch) = watch.upgrade() else {
                return false;
            };
            let age = watch.age.replace(watch.age.get().saturating_add(1));
            let time = SWEEP_INTERVAL * age;
            let may_park = watch.age.get() == PAUSE_SWEEPS && watch.phase() == Phase::Idle;
            if time >= watch.phase().limit(bounds, is_draining)
                && !(time < bounds.stall && watch.pause_of_last_bytes().is_some())
            {
                watch.expire();
            } else if watch.awaits_sweep.take() || may_park {
                watch.waker.borrow().wake_by_ref();
            }
            true
        });
    }

    /// Ends an idle connection, or else one whose client stalls. Returns false if there is none.
    pub(crate) fn make_room(&self) -> bool {
        self.expire_longest_idle() || self.evict_longest_stalled()
    }

    fn evict_longest_stalled(&self) -> bool {
        let all = self.0.borrow();
        let open = all.iter().rev().filter_map(Weak::upgrade);
        let stalled = open.filter(|watch| watch.is_stalled() && watch.cause().is_none());
        let Some(longest) = stalled.max_by_key(|watch| watch.age.get()) else {
            return false;
        };
        longest.evict();
        true
    }

    /// Ends the connections whose bodies have stood still longest, to make room in the budget. Returns their number.
    pub(crate) fn free_buffers(&self) -> usize {
        let all = self.0.borrow();
        let open = all.iter().filter_map(Weak::upgrade);
        let open = open.filter(|watch| watch.cause().is_none());
        let mut stalled =
            Vec::from_iter(open.filter_map(|watch| Some((watch.wasted_time()?, watch))));
        stalled.sort_by_key(|&(time, _)| Reverse(time));
        let victims = stalled.iter().filter(|(_, watch)| !watch.has_slow_reader());
        let victims = victims.take(stalled.len().div_ceil(EVICTED_DIVISOR));
        victims.inspect(|(_, watch)| watch.evict()).count()
    }

    /// Expires the connection that has been without a request longest. Returns false if all are busy.
    fn expire_longest_idle(&self) -> bool {
        let all = self.0.borrow();
        let mut reading = Vec::new();
        while reading.len() < MAX_IDLE_CANDIDATES {
            let open = all.iter().rev().filter_map(Weak::upgrade);
            let idle = open.filter(|watch| {
                watch.phase().has_no_request()
                    && !watch.is_expired.get()
                    && !watch.is_evicted()
                    && !reading.contains(&Rc::as_ptr(watch))
            });
            let Some(longest) = idle.max_by_key(|watch| watch.age.get()) else {
                break;
            };
            if longest
                .pause_of_last_bytes()
                .is_some_and(|pause| pause <= CROWDED_STALL)
            {
                // Its client still reads, so it has not been idle.
                longest.age.set(0);
                reading.push(Rc::as_ptr(&longest));
                continue;
            }
            if matches!(longest.phase(), Phase::Multiplexing { .. }) {
                longest.set_cause(Cause::Evicted);
            }
            longest.expire();
            return true;
        }
        false
    }
}
