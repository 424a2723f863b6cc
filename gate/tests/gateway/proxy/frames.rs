//! An end of HTTP/2 that sends frames as a test likes.

use std::net::SocketAddr;

use tokio::{io::AsyncReadExt as _, time::timeout};

use crate::gateway::support::{DEADLINE, Raw};

pub(super) const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
pub(super) const DATA: u8 = 0;
pub(super) const HEADERS: u8 = 1;
pub(super) const RESET: u8 = 3;
pub(super) const SETTINGS: u8 = 4;
pub(super) const PUSH_PROMISE: u8 = 5;
pub(super) const PING: u8 = 6;
pub(super) const GOAWAY: u8 = 7;
pub(super) const WINDOW_UPDATE: u8 = 8;
pub(super) const CONTINUATION: u8 = 9;
pub(super) const END_STREAM: u8 = 1;
pub(super) const END_HEADERS: u8 = 4;
/// The flags of a request without a body.
pub(super) const WHOLE: u8 = END_STREAM | END_HEADERS;

pub(super) fn frame(kind: u8, flags: u8, stream: u32, payload: &[u8]) -> Vec<u8> {
    let length = (payload.len() as u32).to_be_bytes();
    [&length[1..], &[kind, flags], &stream.to_be_bytes(), payload].concat()
}

/// Encodes short fields as literals.
pub(super) fn fields(fields: &[(&str, &str)]) -> Vec<u8> {
    let text = |text: &str| [&[text.len() as u8], text.as_bytes()].concat();
    let field = |(name, value): &(&str, &str)| [vec![0], text(name), text(value)].concat();
    fields.iter().flat_map(field).collect()
}

/// Returns the head of a POST with further fields.
pub(super) fn head(flags: u8, stream: u32, more: &[(&str, &str)]) -> Vec<u8> {
    let start = [
        (":method", "POST"),
        (":scheme", "http"),
        (":path", "/"),
        (":authority", "a"),
    ];
    frame(HEADERS, flags, stream, &fields(&[&start, more].concat()))
}

pub(super) struct Frames(pub Raw);

impl Frames {
    /// Connects, and sends frames after the preface.
    pub(super) async fn send(server: SocketAddr, frames: &[Vec<u8>]) -> Self {
        let bytes = [PREFACE.into(), frame(SETTINGS, 0, 0, &[]), frames.concat()].concat();
        Self(Raw::send(server, bytes).await)
    }

    /// Returns the next event: `200`, `400`, `answer`, `pong`, `reset CODE`, `goaway CODE` or `closed`.
    pub(super) async fn event(&mut self) -> String {
        loop {
            let Some((kind, _, _, payload)) =
                timeout(DEADLINE, self.read()).await.expect("a frame")
            else {
                return "closed".into();
            };
            return match (kind, &payload[..]) {
                // The positions in the static table of HPACK.
                (HEADERS, [0x88, ..]) => "200".into(),
                (HEADERS, [0x8c, ..]) => "400".into(),
                (HEADERS, _) => "answer".into(),
                (PING, _) => "pong".into(),
                (RESET, _) => format!("reset {}", payload[3]),
                (GOAWAY, _) => format!("goaway {}", payload[7]),
                _ => continue,
            };
        }
    }

    /// Skips events until one begins with `wanted`.
    pub(super) async fn wait_for(&mut self, wanted: &str) {
        loop {
            let event = self.event().await;
            if event.starts_with(wanted) {
                return;
            }
            assert_ne!(event, "closed", "no {wanted}");
        }
    }

    /// Returns the kind, the flags, the stream and the payload of the next frame.
    pub(super) async fn read(&mut self) -> Option<(u8, u8, u32, Vec<u8>)> {
        let mut head = [0; 9];
        self.0.0.read_exact(&mut head).await.ok()?;
        let mut payload = vec![0; u32::from_be_bytes([0, head[0], head[1], head[2]]) as usize];
        self.0.0.read_exact(&mut payload).await.ok()?;
        let stream = u32::from_be_bytes([head[5], head[6], head[7], head[8]]);
        Some((head[3], head[4], stream, payload))
    }
}
