//! The release of a request's slots of `concurrent`, which precedes the end of its response.

use std::{
    io,
    pin::Pin,
    task::{Context, Poll, ready},
};

use futures::future::BoxFuture;
use tokio::io::{AsyncRead, ReadBuf};
use weir_admission::Pass;

use super::state::Exchange;
use crate::upstream::pool::Lease;

/// The wait for the gates that own the slots of a request.
#[derive(Default)]
pub(super) struct Release(Option<BoxFuture<'static, ()>>);

impl Release {
    /// Frees the slots, and waits until the client's next request finds them free at every gate.
    pub(super) fn poll(&mut self, pass: &mut Pass, cx: &mut Context<'_>) -> Poll<()> {
        self.0 = self.0.take().or_else(|| pass.release());
        if let Some(confirmation) = &mut self.0 {
            ready!(confirmation.as_mut().poll(cx));
            self.0 = None;
        }
        Poll::Ready(())
    }
}

/// The request of a tunnel, as an empty stream that follows the service's last byte. Reading it frees the slots.
pub(crate) struct TunnelEnd {
    exchange: Box<Exchange>,
    release: Release,
    _lease: Lease,
}

impl TunnelEnd {
    pub(super) fn new(exchange: Box<Exchange>, lease: Lease) -> Self {
        Self {
            exchange,
            release: Release::default(),
            _lease: lease,
        }
    }
}

impl AsyncRead for TunnelEnd {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        _: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        this.release.poll(&mut this.exchange.pass, cx).map(Ok)
    }
}
