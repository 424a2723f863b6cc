//! A client of HTTP/1.1 with one connection for each request.

use std::{collections::BTreeMap, io, net::SocketAddr};

use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::TcpStream,
    time::timeout,
};

use super::DEADLINE;

#[derive(Debug)]
pub(crate) struct Reply {
    pub status: u16,
    /// Headers by their names in lower case.
    pub headers: BTreeMap<String, String>,
    /// The body; with the sizes of its chunks, if it has any.
    pub body: String,
}

/// Sends a POST if there is a body, else a GET.
pub(crate) async fn http(
    address: SocketAddr,
    path: &str,
    headers: &[(&str, &str)],
    body: &str,
) -> io::Result<Reply> {
    let method = if body.is_empty() { "GET" } else { "POST" };
    let mut request = format!("{method} {path} HTTP/1.1\r\nhost: test\r\nconnection: close\r\n");
    for (name, value) in headers {
        request += &format!("{name}: {value}\r\n");
    }
    request += &format!("content-length: {}\r\n\r\n{body}", body.len());
    let mut stream = TcpStream::connect(address).await?;
    stream.write_all(request.as_bytes()).await?;
    let mut text = String::new();
    timeout(DEADLINE, stream.read_to_string(&mut text)).await??;
    parse(&text).ok_or_else(|| io::Error::other(format!("not HTTP: {text:?}")))
}

fn parse(text: &str) -> Option<Reply> {
    let (head, body) = text.split_once("\r\n\r\n")?;
    let headers = head.lines().filter_map(|line| line.split_once(": "));
    let headers = headers.map(|(name, value)| (name.to_lowercase(), value.to_owned()));
    Some(Reply {
        status: head.split(' ').nth(1)?.parse().ok()?,
        headers: headers.collect(),
        body: body.to_owned(),
    })
}

/// Returns the number of a line `NAME: NUMBER` on a page of statistics; zero if there is none.
pub(super) async fn statistic(address: SocketAddr, name: &str) -> u64 {
    let page = http(address, "/stats", &[], "").await.unwrap().body;
    let mut lines = page.lines().filter_map(|line| line.rsplit_once(": "));
    let found = lines.find(|(found, _)| *found == name);
    found.map_or(0, |(_, number)| number.parse().unwrap())
}
