//! A client's connection with HTTP/1.
//!
//! hyper's buffers take many times the memory of a socket. So a connection without a request is *parked*: it drops
//! hyper's state, and gets a new one with its next bytes.

use std::{
    cell::Cell,
    convert::Infallible,
    future::{pending, poll_fn},
    io,
    mem::MaybeUninit,
    pin::Pin,
    rc::Rc,
    task::{Context, Poll, ready},
};

use bytes::Bytes;
use futures::FutureExt as _;
use http::Request;
use hyper::{body::Incoming, server::conn::http1::Builder, service::service_fn};
use hyper_util::rt::TokioIo;
use tokio::{
    io::{
        AsyncRead as _, AsyncReadExt as _, AsyncWriteExt as _, ReadBuf, copy, copy_bidirectional,
        sink,
    },
    time::timeout,
};

use super::{address::Peer, stream::Transport, unasked::Filtered};
use crate::proxy::body::Inbound;
use crate::proxy::exchange::{
    answer::Tunnel,
    head::MAX_READ_HEAD_BYTES,
    request::{self, DISCARD_TIMEOUT, MAX_DISCARDED_BYTES},
    state::Client,
    unparsed,
};
use crate::proxy::watch::{Phase, Watch};
use crate::proxy::worker::Worker;

/// The size of the read that ends the parking.
const FIRST_READ_BYTES: usize = 8 << 10;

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
            let serving = Box::pin(serve_requests(
                &client,
                &watch,
                (transport, unread),
                is_busy,
            ));
            (transport, unread) = match watch.guard(serving).await {
                Some(Ok(Some(parked))) => parked,
                Some(_) => return,
                None => break,
            };
            is_busy = true;
            if !unread.is_empty() {
                continue;
            }
            let reading = poll_fn(|cx| {
                is_busy = !watch.has_paused();
                poll_bytes(&mut transport, cx)
            });
            unread = match watch.guard(reading).await {
                Some(Ok(bytes)) => bytes,
                Some(Err(_)) => return,
                None => break,
            };
        }
        if watch.phase() == Phase::Head {
            unparsed::report_unfinished(client, watch);
        }
    }
}

/// Waits for more bytes, or for their end, without holding a buffer.
fn poll_bytes(transport: &mut Box<dyn Transport>, cx: &mut Context<'_>) -> Poll<io::Result<Bytes>> {
    let mut buffer = [MaybeUninit::uninit(); FIRST_READ_BYTES];
    let mut buffer = ReadBuf::uninit(&mut buffer);
    ready!(Pin::new(transport).poll_read(cx, &mut buffer))?;
    Poll::Ready(Ok(Bytes::copy_from_slice(buffer.filled())))
}

/// Serves requests until the connection ends, or can be parked. A busy one is parked only after a pause.
async fn serve_requests(
    client: &Rc<Client>,
    watch: &Rc<Watch>,
    (transport, unread): Parked,
    is_busy: bool,
) -> io::Result<Option<Parked>> {
    let owes_response = Cell::new(false);
    let is_flushed = Cell::new(true);

    let transport = Filtered {
        transport,
        unread,
        watch,
        owes_response: &owes_response,
        is_flushed: &is_flushed,
        withheld: None,
    };
    let tunnel = Cell::new(None);
    let has_served = Cell::new(false);
    let unread_bodies = Rc::new(Cell::new(0));
    let service = service_fn(|request: Request<Incoming>| {
        owes_response.set(true);
        has_served.set(true);
        let tunnel = &tunnel;
        let owes_response = &owes_response;
        let request = request.map(|body| Inbound::counted(body, &unread_bodies));
        request::handle(client.clone(), watch.clone(), request).map(move |mut response| {
            // With pipelining, the previous response may have ended after this request arrived.
            owes_response.set(true);
            tunnel.set(response.body_mut().take_tunnel());
            Ok::<_, Infallible>(response)
        })
    });
    let mut connection = Builder::new()
        .header_read_timeout(None)
        .max_buf_size(MAX_READ_HEAD_BYTES)
        .serve_connection(TokioIo::new(transport), service);
    let ended = poll_fn(|cx| {
        let ended = connection.poll_without_shutdown(cx);
        // A new parser would take the rest of a body for a request.
        let is_between_requests = has_served.get()
            && watch.phase() == Phase::Idle
            && unread_bodies.get() == 0
            && !owes_response.get()
            && is_flushed.get();
        match ended {
            Poll::Pending if is_between_requests && (!is_busy || watch.has_paused()) => {
                Poll::Ready(None)
            }
            ended => ended.map(Some),
        }
    })
    .await;
    let parts = connection.into_parts();
    let Filtered {
        mut transport,
        unread,
        withheld,
        ..
    } = parts.io.into_inner();
    let unread = [parts.read_buf, unread].concat().into();
    let Some(ended) = ended else {
        return Ok(Some((transport, unread)));
    };
    if let Some(error) = ended.err().filter(hyper::Error::is_parse) {
        let response = unparsed::refuse(client.clone(), watch.clone(), withheld, &error);
        if withheld.is_some() {
            transport.write_all(&response).await?;
        }
    }
    match tunnel.take() {
        Some(tunnel) => {
            watch.enter(Phase::Tunnel);
            relay(transport, unread, tunnel).await?;
        }
        None => {
            transport.shutdown().await?;
            timeout(DISCARD_TIMEOUT, await_close(transport)).await??;
        }
    }
    Ok(None)
}

/// Copies bytes both ways. `early` followed the request before the service agreed.
async fn relay(
    mut client: Box<dyn Transport>,
    early: Bytes,
    tunnel: Box<Tunnel>,
) -> io::Result<()> {
    let mut service = TokioIo::new(tunnel.upgraded);
    service.write_all(&early).await?;
    service.flush().await?;
    copy_bidirectional(&mut client, &mut service).await?;
    Ok(())
}

/// Waits until the client closes. A close with unread bytes is a reset, which may destroy the answer.
async fn await_close(transport: Box<dyn Transport>) -> io::Result<()> {
    let mut rest = transport.take(MAX_DISCARDED_BYTES);
    if copy(&mut rest, &mut sink()).await? == MAX_DISCARDED_BYTES {
        pending::<()>().await;
    }
    Ok(())
}
