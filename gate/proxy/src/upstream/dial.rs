//! The transport to an endpoint: its socket, and TLS.

use std::{error::Error, io, iter::once};

use tokio::io::{AsyncRead, AsyncWrite};
use weir_model::requests::{Location, Scheme};
use weir_tls::DialError;

use super::{target::Target, tls::Verifier, unix::AllowedSockets};
use crate::socket::Socket;

pub(super) type ConnectError = Box<dyn Error + Send + Sync>;

pub(super) trait Transport: AsyncRead + AsyncWrite + Unpin + Send {}

impl<T: AsyncRead + AsyncWrite + Unpin + Send> Transport for T {}

/// The settings for connections that all endpoints of a service share.
pub(super) struct Dialer {
    pub(super) tls: Verifier,
    pub(super) sockets: AllowedSockets,
}

/// Connects to an endpoint. The caller limits the time.
pub(super) async fn open(
    target: &Target,
    is_http2: bool,
) -> Result<Box<dyn Transport>, ConnectError> {
    let Dialer { tls, sockets } = &*target.dialer;
    let server = match &target.endpoint.location {
        Location::Socket(path) => return Ok(Box::new(sockets.connect(path).await?)),
        Location::Network(server) => server,
    };
    let socket = match target.endpoint.address {
        Some(address) => {
            let fallback = target.fallback.load().as_deref().copied();
            weir_tls::dial_addresses(once(address).chain(fallback).collect()).await?
        }
        None => weir_tls::dial(&server.host, server.port).await?,
    };
    let socket = Socket::new(socket);
    Ok(if server.scheme == Scheme::Https {
        Box::new(tls.secure(socket, &server.host, is_http2).await?)
    } else {
        Box::new(socket)
    })
}

/// Returns the cause of a failed connection, without the addresses and the advice that the log has.
pub(super) fn cause(error: &ConnectError) -> String {
    let source = match error.downcast_ref() {
        Some(DialError::UnknownHost { .. }) => return "unknown host".to_owned(),
        Some(DialError::Unreachable(all)) => all.first().map(|(_, error)| error),
        None => error.downcast_ref::<io::Error>(),
    };
    match source.map(io::Error::kind) {
        Some(io::ErrorKind::ConnectionRefused) => "connection refused".to_owned(),
        Some(io::ErrorKind::TimedOut) => "connection timed out".to_owned(),
        Some(io::ErrorKind::NotFound) => "no such socket".to_owned(),
        _ => source.map_or_else(|| error.to_string(), ToString::to_string),
    }
}
