//! A client's connection with HTTP/1.
//!
//! hyper's buffers take many times the memory of a socket. So a connection without a request is *parked*: it drops
//! hyper's state. Its next bytes go to the fast path, and hyper gets a new state only if they need one.

mod fast;
mod general;
mod linger;

use std::{future::poll_fn, rc::Rc};

use bytes::Bytes;

use super::stream::Transport;
use crate::{
    address::Peer,
    body::{allowance::LARGE_READ_BYTES, arrival::poll_arrival},
    exchange::{state::Client, unparsed},
    watch::{Phase, Watch},
    worker::Worker,
};

/// A connection between two requests, and the start of the next one.
type Parked = (Box<dyn Transport>, Bytes);

pub(super) fn serve(
    worker: Rc<Worker>,
    peer: Peer,
    watch: Rc<Watch>,
    mut transport: Box<dyn Transport>,
) -> impl Future<Output = ()> {
    let client = Rc::new(Client { worker, peer });
    let mut unread = Bytes::new();
    let mut is_busy = false;
    async move {
        loop {
            if unread.is_empty() {
                let reading = poll_fn(|cx| {
                    is_busy &= !watch.has_paused();
                    poll_arrival(&mut transport, LARGE_READ_BYTES, client.worker.budget(), cx)
                });
                unread = match watch.guard(reading).await {
                    Some(Ok(bytes)) => bytes,
                    Some(Err(_)) => return,
                    None => break,
                };
            }
            let serving = Box::pin(fast::serve(&client, &watch, (transport, unread), is_busy));
            (transport, unread) = match watch.guard(serving).await {
                Some(Ok(Some(parked))) => parked,
                Some(_) => return,
                None => break,
            };
            is_busy = true;
        }
        if watch.phase() == Phase::Head {
            unparsed::report_unfinished(client, watch);
        }
    }
}
