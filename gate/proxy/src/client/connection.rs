//! The start of a connection: the PROXY protocol, TLS, and the version of HTTP.

use std::{io, net::SocketAddr, pin::pin, rc::Rc, time::Instant};

use futures::future::LocalBoxFuture;
use tokio::net::TcpStream;
use tracing::warn;

use super::{
    http1, http2,
    proxy_protocol::{self, Header},
    stream::{ClientStream, Transport},
};
use crate::watch::{Phase, Watch};
use crate::worker::Worker;
use crate::{
    address::{self, Peer},
    settings::Settings,
};

/// The first line of HTTP/2.
const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n";
const MISSING_HEADER: &str = "which is in `trusted_proxies` and sends no valid header of the PROXY protocol; \
    turn the protocol on in that proxy, or remove `proxy_protocol` from [client] of the gate file";
const UNEXPECTED_HEADER: &str = "which sends the PROXY protocol; if it is your proxy, \
    [client] of the gate file needs `proxy_protocol = true`, and its address in `trusted_proxies`";

/// Completes the handshakes, and returns the work of serving the connection. Each stage has its own future, so that a
/// connection has only the memory of its present one.
pub(crate) async fn begin(
    worker: Rc<Worker>,
    socket: std::net::TcpStream,
    from: SocketAddr,
    is_tls: bool,
) -> io::Result<LocalBoxFuture<'static, ()>> {
    socket.set_nodelay(true)?;
    let watch = worker.watches.add(Phase::Idle, None);
    let stream = ClientStream::new(TcpStream::from_std(socket)?, watch.clone(), is_tls);

    let opened = watch
        .guard(pin!(open(&worker, &watch, stream, from, is_tls)))
        .await;
    let (peer, transport, is_http2) = opened.ok_or(io::ErrorKind::TimedOut)??;
    Ok(match is_http2 {
        true => Box::pin(http2::serve(worker, peer, watch, transport)),
        false => Box::pin(http1::serve(worker, peer, watch, transport)),
    })
}

/// Completes the handshakes. The last result is true for HTTP/2.
async fn open(
    worker: &Worker,
    watch: &Watch,
    mut stream: ClientStream,
    from: SocketAddr,
    is_tls: bool,
) -> io::Result<(Peer, Box<dyn Transport>, bool)> {
    let header = stream.peek(proxy_protocol::parse).await?;
    let peer = identify(&worker.shared.settings, from, header, is_tls);
    let peer = peer.map_err(|cause| {
        if worker.proxy_protocol_warning.claim(Instant::now()) {
            warn!(
                "closing the connections of {}, {cause}",
                from.ip().to_canonical()
            );
        }
        io::ErrorKind::InvalidData
    })?;
    if let Some(acceptor) = worker.shared.tls.as_ref().filter(|_| is_tls) {
        let secured = acceptor.accept(stream).await?;
        watch.enter(Phase::Idle);
        let is_http2 = secured.get_ref().1.alpn_protocol() == Some(b"h2");
        return Ok((peer, Box::new(secured), is_http2));
    }
    let is_http2 = stream.peek(|start| {
        let is_known = start.len() >= PREFACE.len() || !PREFACE.starts_with(start);
        is_known.then(|| (start.starts_with(PREFACE), 0))
    });
    let is_http2 = is_http2.await?;
    Ok((peer, Box::new(stream), is_http2))
}

/// Fails with the cause if the header of the PROXY protocol is missing, malformed, or not allowed.
fn identify(
    settings: &Settings,
    from: SocketAddr,
    header: Header,
    is_tls: bool,
) -> Result<Peer, &'static str> {
    let is_trusted = |peer| address::is_trusted(&settings.trusted_proxies, peer);
    let from = from.ip().to_canonical();
    let address = match (header, settings.proxy_protocol && is_trusted(from)) {
        (Header::Absent, false) => from,
        (Header::Valid(source), true) => source.unwrap_or(from).to_canonical(),
        (_, true) => return Err(MISSING_HEADER),
        (_, false) => return Err(UNEXPECTED_HEADER),
    };
    let may_send_subrequests = address::is_trusted(&settings.forward_auth, address);
    Ok(Peer {
        address,
        text: address::to_header(address),
        is_trusted: is_trusted(address),
        may_send_subrequests,
        is_direct: !is_trusted(from) && !may_send_subrequests,
        is_tls,
    })
}
