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

use crate::{
    socket::Socket,
    watch::{Phase, SWEEP_INTERVAL, Watch},
};
use weir_model::Backoff;

/// The time until the first check for a reset. It doubles up to [`SWEEP_INTERVAL`].
const FIRST_PAUSE: Duration = Duration::from_millis(1);
/// The time for the service's next bytes in the middle of a response, if the gate has none to send. Then the client
/// counts as gone.
const UNPROBED_SILENCE: Duration = Duration::from_secs(1);
/// The same if bytes have brought no reset. A relay in front of the gate takes some although its client has left.
const PROBED_SILENCE: Duration = Duration::from_secs(5);

/// A connection without TLS whose client has sent FIN before the end of its response.
pub(super) struct HalfClosed {
    early_byte: Option<EarlyByte>,
    /// The time at which a silent response ends. A client that has closed its side before the response has none.
    ends_at: Option<Instant>,
    pauses: Backoff,
    timer: Pin<Box<Sleep>>,
}

/// The byte that was sent before the next write.
#[derive(Clone, Copy, PartialEq, Eq)]
enum EarlyByte {
    /// The `H` with which that write begins.
    First,
    /// A `0` before the size of its chunk.
    LeadingZero,
}

impl HalfClosed {
    /// Tests whether the client still reads. Returns `None` if the gate owes it no bytes of a response.
    pub(super) fn probe(socket: &Socket, watch: &Watch) -> Option<Box<Self>> {
        let send = |byte| socket.with_stream(|stream| stream.try_write(&[byte]).ok());
        let (early_byte, silence) = match watch.phase() {
            Phase::Tunnel | Phase::Closing | Phase::Multiplexing { .. } => return None,
            _ if !socket.try_flush() => (None, Some(PROBED_SILENCE)),
            Phase::Idle | Phase::Head | Phase::QuietUpload => return None,
            Phase::Deciding | Phase::Uploading => {
                send(b'H')?;
                (Some(EarlyByte::First), None)
            }
            Phase::Streaming(_) | Phase::QuietDownload(_) if watch.is_chunked.get() => {
                send(b'0')?;
                // Some clients take a zero before an orderly close for the last chunk.
                watch.ends_by_close.set(true);
                (Some(EarlyByte::LeadingZero), Some(PROBED_SILENCE))
            }
            _ => (None, Some(UNPROBED_SILENCE)),
        };
        let mut pauses = Backoff::new(FIRST_PAUSE, SWEEP_INTERVAL);
        Some(Box::new(Self {
            early_byte,
            ends_at: silence.map(|silence| Instant::now() + silence),
            timer: Box::pin(sleep(pauses.next_pause())),
            pauses,
        }))
    }

    /// Notes a write. Returns true if its first byte has been sent already.
    pub(super) fn note_write(&mut self, watch: &Watch) -> bool {
        if let Some(end) = &mut self.ends_at {
            *end = Instant::now() + PROBED_SILENCE;
        }
        let early_byte = self.early_byte.take();
        if early_byte == Some(EarlyByte::LeadingZero) {
            watch.ends_by_close.set(false);
        }
        early_byte == Some(EarlyByte::First)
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
            let has_ended = match phase {
                Phase::Tunnel | Phase::Closing => true,
                Phase::Idle | Phase::Head | Phase::Uploading => socket.try_flush(),
                Phase::Streaming(_) | Phase::QuietDownload(_) => {
                    self.ends_at.is_some_and(|end| Instant::now() >= end) && socket.try_flush()
                }
                _ => false,
            };
            if has_ended {
                break;
            }
            self.timer
                .as_mut()
                .reset(Instant::now() + self.pauses.next_pause());
        }
        Poll::Ready(())
    }
}
