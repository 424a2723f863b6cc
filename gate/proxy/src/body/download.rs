//! The body of a response that hyper reads from a service.

use std::{
    pin::Pin,
    rc::Rc,
    task::{Context, Poll},
};

use bytes::Bytes;
use http_body::{Body as _, Frame, SizeHint};
use hyper::body::Incoming;

use super::{Incomplete, allowance::SMALL_BYTES};
use crate::driver::Driver;

/// The size below which parts are joined, if they have arrived together. No part waits for another.
const SHORT_BYTES: usize = 3 << 10;
/// The most that is joined into one part.
const MAX_JOINED_BYTES: usize = SMALL_BYTES;

type Next = Option<Result<Frame<Bytes>, Incomplete>>;

/// A body whose reader does the work of its connection, and forwards the bytes while they are in the processor's cache.
pub(super) struct Download {
    body: Incoming,
    driver: Rc<Driver>,
    /// The long part, the trailers or the error at which the search for short parts has stopped.
    next: Option<Next>,
    has_ended: bool,
}

impl Download {
    pub(super) const fn new(body: Incoming, driver: Rc<Driver>) -> Self {
        Self {
            body,
            driver,
            next: None,
            has_ended: false,
        }
    }

    pub(super) fn poll_frame(&mut self, cx: &Context<'_>) -> Poll<Next> {
        if self.has_ended {
            return Poll::Ready(None);
        }
        if let Some(next) = self.next.take() {
            return Poll::Ready(next);
        }
        self.driver.clone().poll(cx, |cx| {
            self.poll_hyper(cx)
                .map_ok(|frame| match self.body.size_hint().exact() {
                    Some(_) => frame,
                    None => frame.map_data(|first| self.join(first, cx)),
                })
        })
    }

    /// Returns a part together with those that follow it at once, so that many small chunks leave as one.
    fn join(&mut self, first: Bytes, cx: &mut Context<'_>) -> Bytes {
        let is_short = |part: &Bytes| part.len() < SHORT_BYTES;
        let mut joined = Vec::new();
        while is_short(&first)
            && joined.len() + SHORT_BYTES <= MAX_JOINED_BYTES
            && self.driver.work_if_due()
        {
            match self.poll_hyper(cx) {
                Poll::Ready(Some(Ok(frame))) if frame.data_ref().is_some_and(is_short) => {
                    let next = frame.into_data().unwrap_or_default();
                    if joined.is_empty() {
                        joined.reserve_exact(MAX_JOINED_BYTES);
                        joined.extend_from_slice(&first);
                    }
                    joined.extend_from_slice(&next);
                    continue;
                }
                Poll::Ready(None) => self.has_ended = true,
                Poll::Ready(next) => self.next = Some(next),
                Poll::Pending => {}
            }
            break;
        }
        if joined.is_empty() {
            first
        } else {
            joined.into()
        }
    }

    fn poll_hyper(&mut self, cx: &mut Context<'_>) -> Poll<Next> {
        let next = Pin::new(&mut self.body).poll_frame(cx);
        next.map_err(|_| Incomplete::default())
    }

    pub(super) fn is_end_stream(&self) -> bool {
        self.has_ended || self.body.is_end_stream()
    }

    pub(super) fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

#[cfg(test)]
mod tests {
    use fastrand::Rng;
    use http::{HeaderMap, Request};
    use http_body_util::{BodyExt as _, Empty};
    use hyper::client::conn::http1::handshake;
    use hyper_util::rt::TokioIo;
    use tokio::{
        io::{AsyncReadExt as _, AsyncWriteExt as _, duplex},
        task::{LocalSet, spawn_local},
    };

    use super::*;
    use crate::body::Inbound;

    /// Returns a chunked response, which may have trailers, be damaged or be cut off.
    fn response(random: &mut Rng) -> Vec<u8> {
        let mut body = Vec::new();
        for _ in 0..random.usize(..30) {
            let size = random
                .choice([1, 2, 60, 60, 60, 700, SHORT_BYTES - 1, SHORT_BYTES, 9_000])
                .unwrap();
            body.extend(format!("{size:x}\r\n").bytes());
            body.extend(vec![random.u8(..); size]);
            body.extend(b"\r\n");
        }
        body.extend(
            random
                .choice(["0\r\n\r\n", "0\r\n\r\n", "0\r\nx: 1\r\n\r\n", "x"])
                .unwrap()
                .bytes(),
        );
        if random.u8(..4) == 0 {
            body.truncate(random.usize(..body.len()));
        }
        [
            b"HTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\n\r\n".into(),
            body,
        ]
        .concat()
    }

    /// Returns the bytes of the body, its trailers or its error, and the number of its parts.
    async fn receive(
        response: Vec<u8>,
        room: usize,
        is_driven: bool,
    ) -> (Vec<u8>, Result<Option<HeaderMap>, ()>, usize) {
        let (mut peer, transport) = duplex(room);
        spawn_local(async move {
            peer.read_buf(&mut Vec::with_capacity(room)).await?;
            peer.write_all(&response).await
        });
        let (mut sender, connection) = handshake(TokioIo::new(transport)).await.unwrap();
        let (driver, _task) = Driver::spawn(async { drop(connection.await) });
        let response = sender.send_request(Request::new(Empty::<Bytes>::new()));
        let body = response.await.unwrap().into_body();
        let mut body = match is_driven {
            true => Inbound::download(body, driver),
            false => Inbound::counted(body, &Rc::default()),
        };
        let (mut bytes, mut parts) = (Vec::new(), 0);
        while !body.is_end_stream() {
            match body.frame().await.map(|frame| frame.map(Frame::into_data)) {
                Some(Ok(Ok(part))) => bytes.extend_from_slice(&part),
                Some(Ok(Err(last))) => return (bytes, Ok(last.into_trailers().ok()), parts),
                Some(Err(_)) => return (bytes, Err(()), parts),
                None => break,
            }
            parts += 1;
        }
        (bytes, Ok(None), parts)
    }

    #[tokio::test]
    async fn joined_parts_have_the_bytes_and_the_end_of_hypers() {
        let (mut joined_parts, mut plain_parts) = (0, 0);
        for seed in 0..1_000 {
            let mut random = Rng::with_seed(seed);
            let response = response(&mut random);
            let room = random.choice([100, 5_000, 1 << 20]).unwrap();
            let tasks = LocalSet::new();
            let joined = tasks.run_until(receive(response.clone(), room, true)).await;
            let plain = tasks.run_until(receive(response, room, false)).await;
            assert!(joined.0 == plain.0, "seed {seed}");
            assert_eq!(joined.1, plain.1, "seed {seed}");
            joined_parts += joined.2;
            plain_parts += plain.2;
        }
        assert!(joined_parts < plain_parts, "no parts were joined");
    }
}
