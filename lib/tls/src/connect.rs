//! The client's side.

use std::io;

use hyper_util::rt::TokioIo;
use rustls::pki_types::ServerName;
use tokio::{
    io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _},
    net::TcpStream,
};
use tokio_rustls::client::TlsStream;
use tokio_util::either::Either;
use tonic::transport::{Channel, Endpoint, Error, Uri};
use tower::service_fn;

use crate::{Credentials, Expected, Security, dial, refusal::is_plain_text};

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
    if security.credentials().is_none() {
        return endpoint.connect().await;
    }
    let security = security.clone();
    let connector = service_fn(move |uri: Uri| {
        let security = security.clone();
        async move {
            let (stream, _) = secure(|| dial_uri(uri.clone()), &security, expected).await?;
            io::Result::Ok(TokioIo::new(stream))
        }
    });
    endpoint.connect_with_connector(connector).await
}

/// Returns a stream from `open`, and true if the peer has shown a certificate on it. If TLS is optional and the peer does
/// not speak it, a second stream carries plain text.
///
/// # Errors
///
/// If the peer is unreachable, or is not the `expected` one.
pub async fn secure<S, F>(
    open: impl Fn() -> F,
    security: &Security,
    expected: Expected,
) -> io::Result<(Either<TlsStream<S>, S>, bool)>
where
    S: AsyncRead + AsyncWrite + Unpin,
    F: Future<Output = io::Result<S>>,
{
    if let Some(credentials) = security.credentials() {
        let stream = open();
        match handshake(stream.await?, credentials, expected).await {
            Err(error) if !security.is_authenticated() && is_plain_text(&error) => {}
            secured => return Ok((Either::Left(secured?), true)),
        }
    }
    let stream = open();
    Ok((Either::Right(stream.await?), false))
}

/// Like [`connect`], over a stream that is open already. It never falls back to plain text, and the channel fails for
/// good when the stream ends.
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
    let credentials = security.credentials().cloned();
    let connector = service_fn(move |_| {
        let (stream, credentials) = (stream.take(), credentials.clone());
        async move {
            let stream = stream.ok_or(io::ErrorKind::NotConnected)?;
            io::Result::Ok(TokioIo::new(match credentials {
                Some(credentials) => Either::Left(handshake(stream, &credentials, expected).await?),
                None => Either::Right(stream),
            }))
        }
    });
    endpoint.connect_with_connector(connector).await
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
    if let Some(credentials) = security.credentials() {
        let mut stream = handshake(stream, credentials, expected).await?;
        let first = stream.read_u8().await;
        first.map_err(|error| credentials.explained(error))?;
    }
    Ok(())
}

/// Returns true if the server at the other end refuses plain text with an alert of TLS.
pub async fn requires_tls(mut stream: TcpStream) -> bool {
    const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
    const ALERT_RECORD: u8 = 21;
    stream.write_all(PREFACE).await.is_ok() && stream.read_u8().await.ok() == Some(ALERT_RECORD)
}

async fn dial_uri(uri: Uri) -> io::Result<TcpStream> {
    let (host, port) = uri
        .host()
        .zip(uri.port_u16())
        .ok_or(io::ErrorKind::InvalidInput)?;
    let host = host.trim_matches(['[', ']']);
    Ok(dial(host, port).await?)
}

async fn handshake<S: AsyncRead + AsyncWrite + Unpin>(
    stream: S,
    credentials: &Credentials,
    expected: Expected,
) -> io::Result<TlsStream<S>> {
    let connector = credentials.connector(expected).map_err(io::Error::other)?;
    // Unused: the peer is verified by the node in its certificate.
    let name = ServerName::try_from("weir").map_err(io::Error::other)?;
    let secured = connector.connect(name, stream).await;
    secured.map_err(|error| credentials.explained(error))
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpListener;
    use tokio_stream::StreamExt as _;
    use weir_model::NodeId;

    use super::*;
    use crate::{Bounds, FleetSecret, accept, explain, issue::Subject};

    /// The first frame of a server of HTTP/2.
    const SETTINGS: [u8; 9] = [0, 0, 0, 4, 0, 0, 0, 0, 0];

    /// Returns a node whose secret file has one line for each letter.
    fn node(letters: &str) -> Credentials {
        let line = |letter: char| letter.to_string().repeat(32) + "\n";
        let text: String = letters.chars().map(line).collect();
        let secret = FleetSecret::parse(text.as_bytes()).unwrap();
        Credentials::derive(&secret, Subject::Node(NodeId::from_u128(1)), "node").unwrap()
    }

    /// Starts a server, and returns its address and a task that tells if the first client that speaks HTTP/2 has
    /// shown a certificate.
    async fn server(security: Security) -> (Uri, tokio::task::JoinHandle<bool>) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let uri = format!("http://{}", listener.local_addr().unwrap());
        let mut connections = accept(listener, security, Bounds::default());
        let task = tokio::spawn(async move {
            loop {
                let mut connection = connections.next().await.unwrap().unwrap();
                connection.write_all(&SETTINGS).await.unwrap();
                if connection.read_u8().await.is_ok_and(|first| first == b'P') {
                    return connection.peer().identity.is_some();
                }
            }
        });
        (uri.parse().unwrap(), task)
    }

    #[tokio::test]
    async fn hosts_in_neighbouring_rounds_connect() {
        use Security::{Optional, Plain, Tls};
        for (one, other, has_certificates) in [
            (Plain, Optional(node("a")), false),
            (Optional(node("a")), Optional(node("a")), true),
            (Optional(node("a")), Tls(node("a")), true),
            (Tls(node("a")), Tls(node("ab")), true),
            (Tls(node("ab")), Tls(node("ba")), true),
            (Tls(node("ba")), Tls(node("b")), true),
        ] {
            for (near, far) in [(&one, &other), (&other, &one)] {
                let (uri, task) = server(far.clone()).await;
                let _channel = connect(&uri.into(), near, Expected::AnyNode).await.unwrap();
                assert_eq!(task.await.unwrap(), has_certificates, "{near:?} {far:?}");
            }
        }
    }

    #[tokio::test]
    async fn another_secret_is_refused_also_if_tls_is_optional() {
        use Security::{Optional, Plain, Tls};
        for (near, far, reason) in [
            (Tls(node("a")), Tls(node("b")), "secret differs"),
            (Optional(node("a")), Optional(node("b")), "secret differs"),
            (Tls(node("a")), Plain, "TLS"),
        ] {
            let (uri, _task) = server(far).await;
            let refused = connect(&uri.into(), &near, Expected::AnyNode).await;
            let refused = explain(&refused.unwrap_err());
            assert!(refused.contains(reason), "{refused}");
        }
        // The client trusts the server, which does not trust the client.
        let (uri, _task) = server(Tls(node("a"))).await;
        let stream = dial_uri(uri).await.unwrap();
        let refused = probe(stream, &Tls(node("ba")), Expected::AnyNode).await;
        assert!(explain(&refused.unwrap_err()).contains("secret differs"));
    }
}
