//! The general path of HTTP/1, on which hyper reads requests and writes responses.

use std::{cell::Cell, convert::Infallible, future::poll_fn, io, rc::Rc, task::Poll};

use bytes::Bytes;
use futures::FutureExt as _;
use http::{Request, Response, Version};
use http_body::Body as _;
use http_body_util::BodyExt as _;
use hyper::{body::Incoming, server::conn::http1::Builder, service::service_fn};
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, copy_bidirectional, join, split};

use super::{Parked, linger};
use crate::{
    body::{
        Inbound,
        allowance::{Allowance, LARGE_READ_BYTES},
        arrival::counted,
    },
    client::{stream::Transport, unasked::Filtered},
    exchange::{
        answer::{Answer, EndingRequest, Tunnel},
        head::MAX_READ_HEAD_BYTES,
        request,
        state::Client,
        unparsed,
    },
    watch::{Phase, Watch},
};

/// Serves requests until the connection ends, or can be parked. A busy one whose last request had a body or another
/// version is parked only after a pause, since its next request will probably need hyper too.
///
/// `prepared` is the response to the first request, if the fast path has handled that.
pub(super) async fn serve(
    client: &Rc<Client>,
    watch: &Rc<Watch>,
    (transport, unread): Parked,
    prepared: Option<Box<Response<Answer>>>,
    is_busy: bool,
) -> io::Result<Option<Parked>> {
    let prepared = Cell::new(prepared);
    let owes_response = Cell::new(false);
    let is_flushed = Cell::new(true);
    let ending = Rc::new(EndingRequest::default());
    let transport = Filtered {
        transport,
        unread,
        watch,
        owes_response: &owes_response,
        is_flushed: &is_flushed,
        ending: &ending,
        allowance: Allowance::new(client.worker.budget()),
        has_withheld: false,
    };
    let tunnel = Cell::new(None);
    let has_served = Cell::new(false);
    let stays = Cell::new(false);
    let unread_bodies = Rc::new(Cell::new(0));
    let service = service_fn(|request: Request<Incoming>| {
        owes_response.set(true);
        has_served.set(true);
        let is_plain = request.body().is_end_stream() && request.version() == Version::HTTP_11;
        stays.set(is_busy && !is_plain);
        // A connection has one request at a time, also with pipelining.
        ending.end();
        let ending = ending.clone();
        let tunnel = &tunnel;
        let owes_response = &owes_response;
        let request = request.map(|body| Inbound::counted(body, &unread_bodies));
        let handling = match prepared.take() {
            Some(response) => Box::pin(async {
                // hyper closes a connection whose body stays unread. The fast path had all of this one.
                let _ = request.into_body().collect().await;
                *response
            })
            .left_future(),
            None => request::handle(client.clone(), watch.clone(), request).right_future(),
        };
        handling.map(move |mut response| {
            // With pipelining, the previous response may have ended after this request arrived.
            owes_response.set(true);
            tunnel.set(response.body_mut().take_tunnel());
            response.body_mut().ending = Some(ending);
            Ok::<_, Infallible>(response)
        })
    });
    let mut connection = Builder::new()
        .header_read_timeout(None)
        .max_header_size(MAX_READ_HEAD_BYTES)
        .max_buf_size(LARGE_READ_BYTES)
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
            Poll::Pending if is_between_requests && (!stays.get() || watch.has_paused()) => {
                Poll::Ready(None)
            }
            // Once it reads no more, hyper reports its end even if it still holds the end of a response.
            Poll::Ready(Ok(())) if !is_flushed.get() => Poll::Pending,
            ended => ended.map(Some),
        }
    })
    .await;
    let (mut transport, unread, has_withheld) = {
        let parts = connection.into_parts();
        let filtered = parts.io.into_inner();
        let unread = counted(
            [parts.read_buf, filtered.unread].concat(),
            client.worker.budget(),
        );
        (filtered.transport, unread, filtered.has_withheld)
    };
    let Some(ended) = ended else {
        return Ok(Some((transport, unread)));
    };
    let error = ended.err();
    let is_broken = |error: &hyper::Error| !error.is_parse() && !error.is_user();
    if error.as_ref().is_some_and(is_broken) {
        ending.cut_off();
    }
    ending.end();
    if let Some(error) = error.filter(hyper::Error::is_parse) {
        let response = unparsed::refuse(client.clone(), watch.clone(), &unread, &error);
        if has_withheld {
            transport.write_all(&response).await?;
        }
    }
    match tunnel.take() {
        Some(tunnel) => {
            watch.enter(Phase::Tunnel);
            relay(transport, unread, tunnel).await?;
        }
        None => {
            drop(unread);
            linger::close(transport, watch).await?;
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
    let (reading, writing) = split(service);
    let mut service = join(reading.chain(tunnel.end), writing);
    copy_bidirectional(&mut client, &mut service).await?;
    Ok(())
}
