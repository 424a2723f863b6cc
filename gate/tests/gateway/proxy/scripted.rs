//! A service whose every byte the test writes.

use tokio::{
    io::{AsyncBufReadExt as _, AsyncReadExt as _, BufReader},
    net::TcpListener,
    time::timeout,
};

use super::frames::{
    DATA, END_HEADERS, END_STREAM, Frames, HEADERS, PING, SETTINGS, fields, frame,
};
use crate::gateway::support::{DEADLINE, Raw, free_address};

pub(super) struct Scripted(TcpListener);

impl Scripted {
    pub(super) async fn new() -> Self {
        Self(TcpListener::bind(free_address()).await.unwrap())
    }

    pub(super) fn endpoints(&self, scheme: &str) -> [String; 1] {
        [format!("{scheme}://{}", self.0.local_addr().unwrap())]
    }

    /// Accepts a connection, and returns it with the head of its first request.
    pub(super) async fn http1(&self) -> (Raw, String) {
        let accepted = timeout(DEADLINE, self.0.accept()).await;
        let (stream, _) = accepted.expect("a connection").unwrap();
        stream.set_nodelay(true).unwrap();
        let mut raw = Raw(BufReader::new(stream));
        let head = next_head(&mut raw).await;
        (raw, head)
    }

    /// Accepts a connection, and sends it these settings.
    pub(super) async fn http2(&self, settings: &[u8]) -> Frames {
        let (mut raw, _) = self.http1().await;
        raw.0
            .read_exact(&mut [0; b"SM\r\n\r\n".len()])
            .await
            .unwrap();
        raw.write([frame(SETTINGS, 0, 0, settings), frame(SETTINGS, 1, 0, &[])].concat())
            .await;
        Frames(raw)
    }
}

/// Reads the head of a request in HTTP/1. It is empty at the end of the connection.
pub(super) async fn next_head(link: &mut Raw) -> String {
    let mut head = String::new();
    while timeout(DEADLINE, link.0.read_line(&mut head))
        .await
        .expect("a request")
        .unwrap()
        > 2
    {}
    head
}

/// Returns the head of a response with the status 200.
pub(super) fn ok(flags: u8, stream: u32, more: &[(&str, &str)]) -> Vec<u8> {
    frame(
        HEADERS,
        flags | END_HEADERS,
        stream,
        &fields(&[&[(":status", "200")], more].concat()),
    )
}

impl Frames {
    /// Reads until a stream ends. Returns its number, and all data on the way.
    pub(super) async fn message(&mut self) -> (u32, Vec<u8>) {
        let mut body = Vec::new();
        loop {
            let next = timeout(DEADLINE, self.read()).await.expect("a frame");
            let (kind, flags, stream, payload) = next.expect("an open connection");
            if kind == DATA {
                body.extend(payload);
            }
            if matches!(kind, DATA | HEADERS) && flags & END_STREAM != 0 {
                return (stream, body);
            }
        }
    }

    /// Writes frames, and waits until the gate has read them.
    pub(super) async fn deliver(&mut self, frames: &[Vec<u8>]) {
        self.0
            .write([frames.concat(), frame(PING, 0, 0, &[0; 8])].concat())
            .await;
        self.wait_for("pong").await;
    }
}
