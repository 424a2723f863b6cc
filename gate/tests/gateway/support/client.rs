//! A well-behaved client of HTTP/1.1 and HTTP/2.

use std::{
    convert::Infallible,
    net::{IpAddr, SocketAddr},
};

use bytes::Bytes;
use http::{HeaderMap, Request, Response, Version, header::HOST};
use http_body_util::{BodyExt as _, Full, combinators::BoxBody};
use hyper::{
    body::Incoming,
    client::conn::{http1, http2},
};
use hyper_util::rt::{TokioExecutor, TokioIo};
use tokio::{
    io::{AsyncRead, AsyncWrite},
    net::{TcpSocket, TcpStream},
    time::timeout,
};

use super::ratelimit::DEADLINE;

pub(crate) type Body = BoxBody<Bytes, Infallible>;

/// Returns a body that is complete from the start.
pub(crate) fn body(content: impl Into<Bytes>) -> Body {
    Full::new(content.into()).boxed()
}

/// Returns a request. Without a header `host` or a host in `target`, the host is `gate.test`.
pub(crate) fn request(
    method: &str,
    target: &str,
    headers: &[(&str, &str)],
    content: &str,
) -> Request<Body> {
    let mut request = Request::builder().method(method).uri(target);
    for (name, value) in headers {
        request = request.header(*name, value.as_bytes());
    }
    request.body(body(content.to_owned())).unwrap()
}

/// Returns a GET without a body.
pub(crate) fn get(target: &str, headers: &[(&str, &str)]) -> Request<Body> {
    request("GET", target, headers, "")
}

/// A complete answer.
#[derive(Clone, Debug, Default)]
pub(crate) struct Reply {
    pub status: u16,
    pub headers: HeaderMap,
    pub body: String,
    pub trailers: HeaderMap,
}

impl Reply {
    /// Returns the first value of a header, or else of a trailer.
    pub(crate) fn header(&self, name: &str) -> Option<&str> {
        let value = self.headers.get(name).or_else(|| self.trailers.get(name));
        value.map(|value| value.to_str().unwrap())
    }

    pub(crate) fn json(&self) -> serde_json::Value {
        serde_json::from_str(&self.body).unwrap_or_else(|_| panic!("no JSON: {self:?}"))
    }
}

/// One connection.
pub(crate) enum Client {
    Http1(http1::SendRequest<Body>),
    Http2(http2::SendRequest<Body>),
}

impl Client {
    pub(crate) async fn http1(server: SocketAddr) -> Self {
        Self::over(TcpStream::connect(server).await.unwrap(), Version::HTTP_11).await
    }

    pub(crate) async fn http2(server: SocketAddr) -> Self {
        Self::over(TcpStream::connect(server).await.unwrap(), Version::HTTP_2).await
    }

    /// Connects with HTTP/1.1 from a loopback address such as 127.0.0.9.
    pub(crate) async fn from(source: IpAddr, server: SocketAddr) -> Self {
        let socket = TcpSocket::new_v4().unwrap();
        socket.bind((source, 0).into()).unwrap();
        Self::over(socket.connect(server).await.unwrap(), Version::HTTP_11).await
    }

    /// Uses an open connection, such as one with TLS.
    pub(crate) async fn over(
        stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
        version: Version,
    ) -> Self {
        let stream = TokioIo::new(stream);
        if version == Version::HTTP_2 {
            let opened = http2::handshake(TokioExecutor::new(), stream).await;
            let (sender, connection) = opened.unwrap();
            tokio::spawn(connection);
            Self::Http2(sender)
        } else {
            let (sender, connection) = http1::handshake(stream).await.unwrap();
            tokio::spawn(connection.with_upgrades());
            Self::Http1(sender)
        }
    }

    /// Sends a request, and returns as soon as the head of the answer is there.
    pub(crate) async fn open(
        &mut self,
        mut request: Request<Body>,
    ) -> hyper::Result<Response<Incoming>> {
        let host = request.uri().authority().map(|host| host.as_str());
        let host = host.unwrap_or("gate.test").parse().unwrap();
        request.headers_mut().entry(HOST).or_insert(host);
        match self {
            Self::Http1(sender) => {
                sender.ready().await?;
                sender.send_request(request).await
            }
            Self::Http2(sender) => {
                if request.uri().authority().is_none() {
                    let host = request.headers_mut().remove(HOST).unwrap();
                    let uri = format!("http://{}{}", host.to_str().unwrap(), request.uri());
                    *request.uri_mut() = uri.parse().unwrap();
                }
                sender.ready().await?;
                sender.send_request(request).await
            }
        }
    }

    /// Sends a request, and reads the whole answer.
    pub(crate) async fn try_send(&mut self, request: Request<Body>) -> hyper::Result<Reply> {
        let exchange = async {
            let (head, body) = self.open(request).await?.into_parts();
            let body = body.collect().await?;
            Ok(Reply {
                status: head.status.as_u16(),
                headers: head.headers,
                trailers: body.trailers().cloned().unwrap_or_default(),
                body: String::from_utf8_lossy(&body.to_bytes()).into_owned(),
            })
        };
        timeout(DEADLINE, exchange).await.expect("an answer")
    }

    pub(crate) async fn send(&mut self, request: Request<Body>) -> Reply {
        self.try_send(request).await.unwrap()
    }
}
