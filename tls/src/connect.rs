//! The client's side.

use std::{future::ready, io};

use hyper_util::rt::TokioIo;
use rustls::pki_types::ServerName;
use tokio::{
    io::{AsyncRead, AsyncReadExt as _, AsyncWrite},
    net::TcpStream,
};
use tokio_rustls::client::TlsStream;
use tonic::transport::{Channel, Endpoint, Error, Uri};
use tower::service_fn;

use crate::{Credentials, Expected, Security, dial};

/// Connects to an endpoint. Its form is `http://host:port`, with and without TLS.
///
/// # Errors
///
/// If the peer is unreachable, or is not the `expected` one.
pub async fn connect(
    endpoint: &Endpoint,
    security: &Security,
    expected: Expected,
) -> Result<Channel, Error> {
    match security {
        Security::Plain => endpoint.connect().await,
        Security::Tls(credentials) => {
            let credentials = credentials.clone();
            let connector = service_fn(move |uri: Uri| {
                let credentials = credentials.clone();
                async move {
                    secured(&uri, &credentials, expected)
                        .await
                        .map(TokioIo::new)
                }
            });
            endpoint.connect_with_connector(connector).await
        }
    }
}

/// Like [`connect`], over a stream that is open already. The channel fails for good when the stream ends.
///
/// # Errors
///
/// If the stream ends, or the peer is not the `expected` one.
pub async fn connect_over(
    stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
    endpoint: &Endpoint,
    security: &Security,
    expected: Expected,
) -> Result<Channel, Error> {
    let mut stream = Some(stream);
    let mut take = move || {
        stream
            .take()
            .ok_or(io::Error::from(io::ErrorKind::NotConnected))
    };
    match security.clone() {
        Security::Plain => {
            let connector = service_fn(move |_| ready(take().map(TokioIo::new)));
            endpoint.connect_with_connector(connector).await
        }
        Security::Tls(credentials) => {
            let connector = service_fn(move |_| {
                let (stream, credentials) = (take(), credentials.clone());
                async move {
                    handshake(stream?, &credentials, expected)
                        .await
                        .map(TokioIo::new)
                }
            });
            endpoint.connect_with_connector(connector).await
        }
    }
}

/// Makes a handshake with a gRPC server, and waits for its first byte.
///
/// With TLS 1.3, the refusal of a client's certificate follows the handshake. A channel is writing by then, and often
/// reports only a broken connection.
///
/// # Errors
///
/// If the stream ends, or either side refuses the other's certificate.
pub async fn probe(stream: TcpStream, security: &Security, expected: Expected) -> io::Result<()> {
    if let Security::Tls(credentials) = security {
        handshake(stream, credentials, expected)
            .await?
            .read_u8()
            .await?;
    }
    Ok(())
}

async fn secured(
    uri: &Uri,
    credentials: &Credentials,
    expected: Expected,
) -> io::Result<TlsStream<TcpStream>> {
    let (host, port) = uri
        .host()
        .zip(uri.port_u16())
        .ok_or(io::ErrorKind::InvalidInput)?;
    let host = host.trim_matches(['[', ']']);
    handshake(dial(host, port).await?, credentials, expected).await
}

async fn handshake<S: AsyncRead + AsyncWrite + Unpin>(
    stream: S,
    credentials: &Credentials,
    expected: Expected,
) -> io::Result<TlsStream<S>> {
    let connector = credentials.connector(expected).map_err(io::Error::other)?;
    // Unused: the peer is verified by the node in its certificate.
    let name = ServerName::try_from("weir").map_err(io::Error::other)?;
    connector.connect(name, stream).await
}
