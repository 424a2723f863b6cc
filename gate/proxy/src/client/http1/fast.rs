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

use super::{Parked, general};
use crate::{
    client::stream::Transport,
    exchange::{answer::Answer, request, state::Client},
    simple,
    socket::poll_bytes,
    watch::Watch,
};

/// The outcome of a simple request.
enum Reply {
    /// The bytes of a response, and its emptied body. The request lasts until that is dropped.
    Simple(Vec<u8>, Answer),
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
    let handling = simple::parse_request(&unread).map(|request| {
        request::handle(
            client.clone(),
            watch.clone(),
            request.map(|()| Bytes::new().into()),
        )
    });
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
            Reply::Simple(bytes, _body) => {
                drop(unread);
                transport.write_all(&bytes).await?;
                transport.flush().await?;
                return Ok(Some((transport, next)));
            }
            Reply::General(response) => {
                // hyper has to read the request before it writes a response.
                unread = [unread, next].concat().into();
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
    fn of(mut response: Response<Answer>, client: &Client) -> Self {
        if simple::has_simple_head(&response)
            && let Some(body) = response.body_mut().take_whole()
        {
            let bytes = simple::encode_response(&response, &body, || client.worker.date());
            return Self::Simple(bytes, response.into_body());
        }
        Self::General(Box::new(response))
    }
}
