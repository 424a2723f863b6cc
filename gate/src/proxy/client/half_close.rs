//! Clients that close their sending side after a request, as netcat does, and still read the response.
//!
//! Such a client sends the same FIN as one that has left, whose request must be cancelled. Only data tells
//! them apart, because a closed socket replies to it with a reset. So the gate sends a byte early, where it knows the
//! next one: every response in HTTP/1 begins with `H`, and the size of every chunk can begin with `0`.

use std::{
    pin::Pin,
    task::{Context, Poll, ready},
    time::Duration,
};

use tokio::time::{Instant, Sleep, sleep};

use crate::proxy::{
    socket::Socket,
    watch::{Phase, SWEEP_INTERVAL, Watch},
};

/// The time until the first check for a reset. It doubles up to [`SWEEP_INTERVAL`].
const FIRST_PAUSE: Duration = Duration::from_millis(1);
/// The time for the service's next bytes, if the gate has none to send. Then the client counts as gone.
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);

/// A connection without TLS whose client has sent FIN before the end of its response.
pub(super) struct HalfClosed {
    probe: Probe,
    pause: Duration,
    timer: Pin<Box<Sleep>>,
}

/// The data that makes a client which has left send a reset.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Probe {
    /// Ordinary bytes of the response.
    Sent,
    /// The `H` with which the next write begins.
    FirstByte,
    /// A `0` before the size of the next chunk.
    LeadingZero,
    /// The next write, if it comes before this time.
    Awaited(Instant),
}

impl HalfClosed {
    /// Tests whether the client still reads. Returns `None` if the gate owes it no bytes of a response.
    pub(super) fn probe(socket: &Socket, watch: &Watch) -> Option<Box<Self>> {
        let send = |byte| socket.with_stream(|stream| stream.try_write(&[byte]).ok());
        let probe = match watch.phase() {
            Phase::Tunnel | Phase::Multiplexing { .. } => return None,
            _ if !socket.try_flush() => Probe::Sent,
            Phase::Idle | Phase::Head | Phase::QuietUpload => return None,
            Phase::Deciding | Phase::Uploading => send(b'H').map(|_| Probe::FirstByte)?,
            Phase::Streaming(_) | Phase::QuietDownload(_) if watch.is_chunked.get() => {
                send(b'0')?;
                // Some clients take a zero before an orderly close for the last chunk.
                watch.ends_by_close.set(true);
                Probe::LeadingZero
            }
            _ => Probe::Awaited(Instant::now() + PROBE_TIMEOUT),
        };
        Some(Box::new(Self {
            probe,
            pause: FIRST_PAUSE,
            timer: Box::pin(sleep(FIRST_PAUSE)),
        }))
    }

    /// Notes a write. Returns true if its first byte has been sent already.
    pub(super) fn note_write(&mut self, watch: &Watch) -> bool {
        if self.probe == Probe::LeadingZero {
            watch.ends_by_close.set(false);
        }
        std::mem::replace(&mut self.probe, Probe::Sent) == Probe::FirstByte
    }

    /// Waits until the client turns out to have left, or until the gate needs more bytes from it.
    pub(super) fn poll_end(
        &mut self,
        socket: &Socket,
        phase: Phase,
        cx: &mut Context<'_>,
    ) -> Poll<()> {
        while !socket.has_failed() {
            ready!(self.timer.as_mut().poll(cx));
            let has_ended = match (phase, self.probe) {
                (Phase::Tunnel, _) => true,
                (Phase::Idle | Phase::Head | Phase::Uploading, _) => socket.try_flush(),
                (_, Probe::Awaited(until)) => Instant::now() >= until,
                _ => false,
            };
            if has_ended {
                break;
            }
            self.pause = SWEEP_INTERVAL.min(2 * self.pause);
            self.timer.as_mut().reset(Instant::now() + self.pause);
        }
        Poll::Ready(())
    }
}
