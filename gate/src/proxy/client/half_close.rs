//! Clients that close their sending side after a request, as netcat does, and still read the response.
//!
//! Such a client sends the same FIN as one that has left, whose request must be cancelled. Only data tells
//! them apart, because a closed socket replies to it with a reset. Every response in HTTP/1 begins with
//! `H`, so the gate sends that byte early.

use std::{
    mem::take,
    pin::Pin,
    task::{Context, Poll, ready},
    time::Duration,
};

use tokio::{
    net::TcpStream,
    time::{Instant, Sleep, sleep},
};

use crate::proxy::watch::{Phase, SWEEP_INTERVAL};

/// The time until the first check for a reset. It doubles up to [`SWEEP_INTERVAL`].
const FIRST_PAUSE: Duration = Duration::from_millis(1);

/// A connection without TLS whose client has sent FIN before its response.
pub(super) struct HalfClosed {
    is_ahead: bool,
    pause: Duration,
    timer: Pin<Box<Sleep>>,
}

impl HalfClosed {
    /// Sends the first byte of the response. Returns `None` if no response is about to begin.
    pub(super) fn probe(socket: &TcpStream, phase: Phase) -> Option<Box<Self>> {
        let is_sent =
            matches!(phase, Phase::Deciding | Phase::Uploading) && socket.try_write(b"H").is_ok();
        is_sent.then(|| {
            Box::new(Self {
                is_ahead: true,
                pause: FIRST_PAUSE,
                timer: Box::pin(sleep(FIRST_PAUSE)),
            })
        })
    }

    /// Returns true once, for the write whose first byte has been sent.
    pub(super) fn take_is_ahead(&mut self) -> bool {
        take(&mut self.is_ahead)
    }

    /// Waits until the client turns out to have left, or until the gate needs more bytes from it.
    pub(super) fn poll_end(
        &mut self,
        socket: &TcpStream,
        phase: Phase,
        cx: &mut Context<'_>,
    ) -> Poll<()> {
        while matches!(socket.take_error(), Ok(None)) {
            ready!(self.timer.as_mut().poll(cx));
            if matches!(
                phase,
                Phase::Idle | Phase::Head | Phase::Uploading | Phase::Tunnel
            ) {
                break;
            }
            self.pause = SWEEP_INTERVAL.min(2 * self.pause);
            self.timer.as_mut().reset(Instant::now() + self.pause);
        }
        Poll::Ready(())
    }
}
