//! A connection on which a test writes bytes as it likes.

use std::net::SocketAddr;

use http::{HeaderMap, HeaderName};
use tokio::{
    io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader},
    net::TcpStream,
    time::timeout,
};

use super::{client::Reply, ratelimit::DEADLINE};

pub(crate) struct Raw(pub BufReader<TcpStream>);

impl Raw {
    /// Connects, and writes the first bytes.
    pub(crate) async fn send(server: SocketAddr, bytes: impl AsRef<[u8]>) -> Self {
        let stream = TcpStream::connect(server).await.unwrap();
        stream.set_nodelay(true).unwrap();
        let mut raw = Self(BufReader::new(stream));
        raw.write(bytes).await;
        raw
    }

    /// Writes more bytes. Returns false if the other side has closed the connection.
    pub(crate) async fn write(&mut self, bytes: impl AsRef<[u8]>) -> bool {
        self.0.write_all(bytes.as_ref()).await.is_ok()
    }

    /// Reads the next answer of HTTP/1; `None` if the connection ends before it is complete. An answer
    /// without a length and without chunks has no body.
    pub(crate) async fn reply(&mut self) -> Option<Reply> {
        let reply = timeout(DEADLINE, self.read_reply()).await;
        reply.expect("an answer, or the end of the connection")
    }

    /// Waits until the other side has closed the connection, and returns the unread bytes.
    pub(crate) async fn rest(mut self) -> String {
        let mut rest = Vec::new();
        let ended = timeout(DEADLINE, self.0.read_to_end(&mut rest)).await;
        // A reset is an end as well.
        let _ = ended.expect("the end of the connection");
        String::from_utf8_lossy(&rest).into_owned()
    }

    async fn read_reply(&mut self) -> Option<Reply> {
        let mut reply = Reply {
            status: self.line().await?.split(' ').nth(1)?.parse().ok()?,
            headers: self.headers().await?,
            ..Reply::default()
        };
        if let Some(length) = reply.header("content-length") {
            reply.body = self.text(length.parse().unwrap()).await?;
        } else if reply.header("transfer-encoding").is_some() {
            while let length @ 1.. = usize::from_str_radix(&self.line().await?, 16).unwrap() {
                reply.body += &self.text(length).await?;
                self.line().await?;
            }
            reply.trailers = self.headers().await?;
        }
        Some(reply)
    }

    async fn headers(&mut self) -> Option<HeaderMap> {
        let mut headers = HeaderMap::new();
        while let Some((name, value)) = self.line().await?.split_once(':') {
            let name: HeaderName = name.parse().unwrap();
            headers.append(name, value.trim().parse().unwrap());
        }
        Some(headers)
    }

    async fn line(&mut self) -> Option<String> {
        let mut line = String::new();
        self.0.read_line(&mut line).await.ok()?;
        Some(line.strip_suffix("\r\n")?.to_owned())
    }

    async fn text(&mut self, length: usize) -> Option<String> {
        let mut bytes = vec![0; length];
        self.0.read_exact(&mut bytes).await.ok()?;
        Some(String::from_utf8_lossy(&bytes).into_owned())
    }
}
