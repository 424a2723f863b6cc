//! The sending of a response with a simple head. Its body reports its own end, so nothing here looks for one.

use std::{
    collections::VecDeque,
    io::{self, IoSlice},
    pin::Pin,
    task::{Context, Poll, ready},
};

use bytes::{Buf as _, Bytes};
use http::{HeaderValue, Response};
use http_body::{Body, Frame};
use tokio::io::AsyncWrite;

use super::encode_response;

/// Maximum number of pieces that wait, which all leave in one write. The body is then not read on.
const MAX_PIECES: usize = 48;
/// The pieces of a chunk: its size, its bytes and its end.
const CHUNK_PIECES: usize = 3;
/// The size of a write after which more of the body has probably arrived.
const LONG_BYTES: usize = 4 << 10;

/// The reason why a response has not been sent to its end. Its connection is then unusable.
#[derive(Debug)]
pub(crate) enum Interruption {
    /// The body has failed, or differs from its declared length.
    Body,
    Transport,
}

impl From<io::Error> for Interruption {
    fn from(_: io::Error) -> Self {
        Self::Transport
    }
}

/// The part of a body that has yet to be read.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Rest {
    Bytes(u64),
    Chunks,
}

const NOTHING: Rest = Rest::Bytes(0);

/// A response on its way to a client.
pub(crate) struct Writer<B> {
    body: B,
    rest: Rest,
    /// None of them is empty.
    pieces: VecDeque<Bytes>,
    is_flushed: bool,
}

impl<B: Body<Data = Bytes> + Unpin> Writer<B> {
    /// Takes a response that [has a simple head](super::has_simple_head). It gets `date` if it has none.
    pub(crate) fn new(response: Response<B>, date: impl FnOnce() -> HeaderValue) -> Self {
        let length = response.body().size_hint().exact();
        let mut pieces = VecDeque::with_capacity(1 + CHUNK_PIECES);
        pieces.push_back(encode_response(&response, length, date).into());
        Self {
            body: response.into_body(),
            rest: length.map_or(Rest::Chunks, Rest::Bytes),
            pieces,
            is_flushed: true,
        }
    }

    /// Sends all parts that have arrived in one write, and so on until the body has ended.
    pub(crate) fn poll_send(
        &mut self,
        transport: &mut (impl AsyncWrite + Unpin),
        cx: &mut Context<'_>,
    ) -> Poll<Result<(), Interruption>> {
        loop {
            let mut is_waiting = false;
            while self.rest != NOTHING && self.pieces.len() + CHUNK_PIECES < MAX_PIECES {
                let Poll::Ready(frame) = Pin::new(&mut self.body).poll_frame(cx) else {
                    // A long body may only have paused until these bytes are sent, and goes on in the same turn.
                    is_waiting = self.pieces.iter().map(Bytes::len).sum::<usize>() < LONG_BYTES;
                    break;
                };
                let frame = frame.transpose().map_err(|_| Interruption::Body)?;
                // Trailers end the body. They are dropped, since the head has announced none.
                self.add(frame.map(Frame::into_data).and_then(Result::ok))?;
            }
            ready!(self.poll_write(Pin::new(transport), cx))?;
            if self.rest == NOTHING {
                return Poll::Ready(Ok(()));
            }
            if is_waiting {
                return Poll::Pending;
            }
        }
    }

    /// Frames the next part of the body, or its end.
    fn add(&mut self, part: Option<Bytes>) -> Result<(), Interruption> {
        match (self.rest, part) {
            (_, Some(part)) if part.is_empty() => {}
            (Rest::Bytes(left), Some(part)) if part.len() as u64 <= left => {
                self.rest = Rest::Bytes(left - part.len() as u64);
                self.pieces.push_back(part);
            }
            (Rest::Bytes(_), _) => return Err(Interruption::Body),
            (Rest::Chunks, Some(part)) => {
                let size = size_line(part.len());
                self.pieces
                    .extend([size, part, Bytes::from_static(b"\r\n")]);
            }
            (Rest::Chunks, None) => {
                self.rest = NOTHING;
                self.pieces.push_back(Bytes::from_static(b"0\r\n\r\n"));
            }
        }
        Ok(())
    }

    fn poll_write(
        &mut self,
        mut transport: Pin<&mut impl AsyncWrite>,
        cx: &mut Context<'_>,
    ) -> Poll<io::Result<()>> {
        while !self.pieces.is_empty() {
            let mut slices = [IoSlice::new(&[]); MAX_PIECES];
            for (slice, piece) in slices.iter_mut().zip(&self.pieces) {
                *slice = IoSlice::new(piece);
            }
            let slices = &slices[..self.pieces.len()];
            self.is_flushed = false;
            let mut written = ready!(transport.as_mut().poll_write_vectored(cx, slices))?;
            if written == 0 {
                return Poll::Ready(Err(io::ErrorKind::WriteZero.into()));
            }
            while let Some(piece) = self.pieces.pop_front_if(|piece| piece.len() <= written) {
                written -= piece.len();
            }
            if let Some(piece) = self.pieces.front_mut() {
                piece.advance(written);
            }
        }
        if !self.is_flushed {
            ready!(transport.poll_flush(cx))?;
            self.is_flushed = true;
        }
        Poll::Ready(Ok(()))
    }
}

/// Returns the line before a chunk of at least one byte.
fn size_line(size: usize) -> Bytes {
    let places = (0..=size.ilog2() / 4).rev();
    let digits = places.map(|place| b"0123456789ABCDEF"[size >> (4 * place) & 0xf]);
    digits.chain(*b"\r\n").collect()
}
