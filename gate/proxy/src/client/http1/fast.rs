//! The fast path of HTTP/1, for a [simple] request and its response.

use std::{
    future::poll_fn,
    io,
    rc::Rc,
    task::{Context, Poll},
};

use bytes::Bytes;
use futures::FutureExt as _;
use http::Response;
use tokio::io::AsyncWriteExt as _;

use super::{Parked, general, linger};
use crate::{
    body::{Inbound, arrival::counted},
    cause::Cause,
    client::stream::Transport,
    exchange::{answer::Answer, request, state::Client},
    simple::{self, Interruption, Writer},
    socket::poll_bytes,
    watch::Watch,
};

/// The outcome of a simple request.
enum Reply {
    /// A response with a simple head. The request lasts until that is dropped.
    Simple(Writer<Answer>),
    /// A response that only hyper can write.
    General(Box<Response<Answer>>),
    /// The client has left.
    Cancelled,
}

/// Serves one request, or continues with [`general::serve`]. Returns `None` if the connection has ended.
pub(super) async fn serve(
    client: &Rc<Client>,
    watch: &Rc<Watch>,
    (mut transport, mut unread): Parked,
    is_busy: bool,
) -> io::Result<Option<Parked>> {
    let handling = simple::parse_request(&unread)
        .map(|request| request::handle(client.clone(), watch.clone(), request.map(Inbound::from)));
    let mut prepared = None;
    if let Some(mut handling) = handling {
        let mut next = Bytes::new();
        let reply = poll_fn(|cx| match has_left(&mut transport, &mut next, cx) {
            true => Poll::Ready(Reply::Cancelled),
            false => handling
                .poll_unpin(cx)
                .map(|response| Reply::of(response, client)),
        })
        .await;
        drop(handling);
        match reply {
            Reply::Simple(mut writer) => {
                drop(unread);
                let sending = poll_fn(|cx| match writer.poll_send(&mut transport, cx) {
                    Poll::Pending if has_left(&mut transport, &mut next, cx) => {
                        Poll::Ready(Err(Interruption::Transport))
                    }
                    sent => sent,
                });
                match sending.await {
                    Ok(()) => return Ok(Some((transport, next))),
                    Err(Interruption::Transport) => watch.set_cause(Cause::Cancelled),
                    Err(Interruption::Body) => {}
                }
                drop((writer, next));
                return Box::pin(linger::close(transport, watch))
                    .await
                    .map(|()| None);
            }
            Reply::General(response) => {
                // hyper has to read the request before it writes a response.
                unread = counted([unread, next].concat(), client.worker.budget());
                prepared = Some(response);
            }
            Reply::Cancelled => return transport.shutdown().await.map(|()| None),
        }
    }
    Box::pin(general::serve(
        client,
        watch,
        (transport, unread),
        prepared,
        is_busy,
    ))
    .await
}

/// Reads during a request, until the `next` one begins. Returns true if the connection has ended instead.
fn has_left(transport: &mut Box<dyn Transport>, next: &mut Bytes, cx: &mut Context<'_>) -> bool {
    if next.is_empty()
        && let Poll::Ready(read) = poll_bytes(transport, cx)
    {
        *next = read.unwrap_or_default();
        return next.is_empty();
    }
    false
}

impl Reply {
    fn of(response: Response<Answer>, client: &Client) -> Self {
        match simple::has_simple_head(&response) {
            true => Self::Simple(Writer::new(response, || client.worker.date())),
            false => Self::General(Box::new(response)),
        }
    }
}
