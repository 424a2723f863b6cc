//! A client's connection with HTTP/1.

use std::{
    cell::Cell,
    convert::Infallible,
    future::{pending, poll_fn},
    io,
    pin::pin,
    rc::Rc,
};

use bytes::Bytes;
use futures::FutureExt as _;
use hyper::{server::conn::http1::Builder, service::service_fn};
use hyper_util::rt::TokioIo;
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _, copy, copy_bidirectional, sink},
    time::timeout,
};

use super::{address::Peer, stream::Transport, unasked::Filtered};
use crate::proxy::exchange::{
    answer::Tunnel,
    head::MAX_READ_HEAD_BYTES,
    request::{self, DISCARD_TIMEOUT, MAX_DISCARDED_BYTES},
    state::Client,
    unparsed,
};
use crate::proxy::watch::{Phase, Watch};
use crate::proxy::worker::Worker;

pub(super) async fn serve(
    worker: Rc<Worker>,
    peer: Peer,
    watch: Rc<Watch>,
    transport: Box<dyn Transport>,
) {
    let client = Rc::new(Client { worker, peer });
    let ended = watch
        .guard(pin!(serve_requests(&client, &watch, transport)))
        .await;
    if ended.is_none() && watch.phase() == Phase::Head {
        unparsed::report_unfinished(client, watch);
    }
}

async fn serve_requests(
    client: &Rc<Client>,
    watch: &Rc<Watch>,
    transport: Box<dyn Transport>,
) -> io::Result<()> {
    let owes_response = Cell::new(false);
    let transport = Filtered {
        transport,
        watch,
        owes_response: &owes_response,
        withheld: None,
    };
    let tunnel = Cell::new(None);
    let service = service_fn(|request| {
        owes_response.set(true);
        let tunnel = &tunnel;
        let owes_response = &owes_response;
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
        // One buffer for head and body costs less than a list of them.
        .writev(false)
        .serve_connection(TokioIo::new(transport), service);
    let ended = poll_fn(|cx| connection.poll_without_shutdown(cx)).await;
    let parts = connection.into_parts();
    let Filtered {
        mut transport,
        withheld,
        ..
    } = parts.io.into_inner();
    if let Some(error) = ended.err().filter(hyper::Error::is_parse) {
        let response = unparsed::refuse(client.clone(), watch.clone(), withheld, &error);
        if withheld.is_some() {
            transport.write_all(&response).await?;
        }
    }
    match tunnel.take() {
        Some(tunnel) => {
            watch.enter(Phase::Tunnel);
            relay(transport, parts.read_buf, tunnel).await
        }
        None => timeout(DISCARD_TIMEOUT, close(transport)).await?,
    }
}

/// Copies bytes both ways. `early` followed the request before the service agreed.
async fn relay(
    mut client: Box<dyn Transport>,
    early: Bytes,
    tunnel: Box<Tunnel>,
) -> io::Result<()> {
    let mut service = TokioIo::new(tunnel.upgraded);
    service.write_all(&early).await?;
    copy_bidirectional(&mut client, &mut service).await?;
    Ok(())
}

/// Waits until the client closes. A close with unread bytes is a reset, which may destroy the answer.
async fn close(mut transport: Box<dyn Transport>) -> io::Result<()> {
    transport.shutdown().await?;
    let mut rest = transport.take(MAX_DISCARDED_BYTES);
    if copy(&mut rest, &mut sink()).await? == MAX_DISCARDED_BYTES {
        pending::<()>().await;
    }
    Ok(())
}
