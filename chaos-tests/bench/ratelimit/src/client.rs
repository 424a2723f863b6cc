//! Clients: HTTP/2 for calls under load, HTTP/1.1 for pages of figures.

use std::net::Ipv4Addr;

use anyhow::{Context as _, Result, ensure};
use bytes::{BufMut as _, Bytes};
use h2::client::SendRequest;
use http::{HeaderMap, HeaderName, HeaderValue, Method, Request, StatusCode, Uri};
use prost::Message;
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::TcpStream,
};

/// Size of the flag and the length before a message of gRPC.
const PREFIX_BYTES: usize = 5;
/// The metadata of Envoy's calls, without its deadline.
const GRPC_HEADERS: [(&str, &str); 4] = [
    ("te", "trailers"),
    ("content-type", "application/grpc"),
    ("x-envoy-internal", "true"),
    ("x-forwarded-for", "127.0.0.1"),
];
/// The window of a connection. `h2` takes unread small frames for an attack once their number exceeds a 512th of
/// the window, and the default allows only 128 responses after a stall.
const WINDOW_BYTES: u32 = 256 << 20;

/// The first field of the answers of all servers: 1 admits the request.
#[derive(Message)]
struct Decision {
    #[prost(uint32, tag = "1")]
    code: u32,
}

/// One connection, for requests to one path.
pub(crate) struct Connection {
    requests: SendRequest<Bytes>,
    uri: Uri,
    grpc_headers: HeaderMap,
}

impl Connection {
    pub(crate) async fn open(port: u16, path: &str) -> Result<Self> {
        let stream = TcpStream::connect((Ipv4Addr::LOCALHOST, port)).await?;
        stream.set_nodelay(true)?;
        let (requests, connection) = h2::client::Builder::new()
            .initial_connection_window_size(WINDOW_BYTES)
            .handshake(stream)
            .await?;
        tokio::spawn(connection);
        let header = |(name, value)| {
            (
                HeaderName::from_static(name),
                HeaderValue::from_static(value),
            )
        };
        Ok(Self {
            requests,
            uri: format!("http://127.0.0.1:{port}{path}").parse()?,
            grpc_headers: GRPC_HEADERS.into_iter().map(header).collect(),
        })
    }

    /// Makes a call of gRPC, which has to be admitted.
    pub(crate) async fn call(&self, message: &[u8]) -> Result<()> {
        let mut body = Vec::with_capacity(PREFIX_BYTES + message.len());
        body.put_u8(0);
        body.put_u32(message.len().try_into()?);
        body.put(message);
        let mut request = Request::new(());
        *request.method_mut() = Method::POST;
        *request.headers_mut() = self.grpc_headers.clone();
        let (_, answer) = self.exchange(request, Some(body.into())).await?;
        let answer = answer.get(PREFIX_BYTES..).context("a call has failed")?;
        ensure!(Decision::decode(answer)?.code == 1, "a call was refused");
        Ok(())
    }

    /// Sends a request with one header. Returns false if it is over its limit.
    pub(crate) async fn is_admitted(&self, name: &str, value: usize) -> Result<bool> {
        let request = Request::builder().header(name, value).body(())?;
        let (status, _) = self.exchange(request, None).await?;
        ensure!(
            [StatusCode::OK, StatusCode::TOO_MANY_REQUESTS].contains(&status),
            "status {status}"
        );
        Ok(status == StatusCode::OK)
    }

    async fn exchange(
        &self,
        mut request: Request<()>,
        body: Option<Bytes>,
    ) -> Result<(StatusCode, Vec<u8>)> {
        *request.uri_mut() = self.uri.clone();
        let mut requests = self.requests.clone().ready().await?;
        let (response, mut stream) = requests.send_request(request, body.is_none())?;
        if let Some(body) = body {
            stream.send_data(body, true)?;
        }
        let (head, mut body) = response.await?.into_parts();
        let mut answer = Vec::new();
        while let Some(chunk) = body.data().await.transpose()? {
            body.flow_control().release_capacity(chunk.len())?;
            answer.put(chunk);
        }
        Ok((head.status, answer))
    }
}

/// Returns the sum of the figures on the page `/stats` whose names end in `name`.
pub(crate) async fn figure(port: u16, name: &str) -> Result<u64> {
    let mut stream = TcpStream::connect((Ipv4Addr::LOCALHOST, port)).await?;
    stream
        .write_all(b"GET /stats HTTP/1.1\r\nhost: 127.0.0.1\r\nconnection: close\r\n\r\n")
        .await?;
    let mut page = String::new();
    stream.read_to_string(&mut page).await?;
    let figures = page.lines().filter_map(|line| line.split_once(": "));
    let figures = figures.filter(|(found, _)| found.ends_with(name));
    figures.map(|(_, value)| Ok(value.parse::<u64>()?)).sum()
}
