//! The sending of a body in HTTP/2.

use std::{
    future::poll_fn,
    pin::Pin,
    task::{Context, Poll, ready},
};

use bytes::Bytes;
use h2::SendStream;
use http_body::Body;

/// The bytes of one stream that wait in h2 for the socket. Then the body is not read on.
pub(crate) const MAX_UNSENT_BYTES: usize = 128 << 10;

/// Sends `body` until it ends, or the peer resets the stream. After an error of the body, the caller
/// has to end the stream.
///
/// h2 gets no more than the peer's window allows, so the call lasts until the peer can receive the last byte. The
/// end of each frame also waits for `poll_end`.
pub(crate) async fn send_body<B>(
    body: &mut B,
    stream: &mut SendStream<Bytes>,
    note_progress: impl Fn(),
    poll_end: impl Fn(&mut B, &mut Context<'_>) -> Poll<()>,
) -> Result<(), B::Error>
where
    B: Body<Data = Bytes> + Unpin,
{
    loop {
        let next = poll_fn(|cx| match stream.poll_reset(cx) {
            Poll::Ready(_) => Poll::Ready(None),
            Poll::Pending => Pin::new(&mut *body).poll_frame(cx).map(Some),
        });
        let Some(frame) = next.await else {
            return Ok(());
        };
        let mut data = match frame.transpose()?.map(|frame| frame.into_data()) {
            Some(Ok(data)) => data,
            Some(Err(trailers)) => {
                unless_reset(stream, |cx| poll_end(body, cx)).await;
                let _ = stream.send_trailers(trailers.into_trailers().unwrap_or_default());
                return Ok(());
            }
            None => {
                let _ = stream.send_data(Bytes::new(), true);
                return Ok(());
            }
        };
        while !data.is_empty() {
            // Capacity is reserved only for bytes at hand, so that a quiet stream takes none from others.
            stream.reserve_capacity(data.len().min(MAX_UNSENT_BYTES));
            if !poll_fn(|cx| poll_window(stream, cx)).await {
                return Ok(());
            }
            note_progress();
            let part = data.split_to(data.len().min(stream.capacity()));
            if data.is_empty() {
                unless_reset(stream, |cx| poll_end(body, cx)).await;
            }
            let is_last = data.is_empty() && body.is_end_stream();
            if stream.send_data(part, is_last).is_err() || is_last {
                return Ok(());
            }
        }
    }
}

/// Waits for a condition, or until the peer resets the stream.
pub(crate) fn unless_reset(
    stream: &mut SendStream<Bytes>,
    mut poll: impl FnMut(&mut Context<'_>) -> Poll<()>,
) -> impl Future<Output = ()> {
    poll_fn(move |cx| match poll(cx) {
        Poll::Pending => stream.poll_reset(cx).map(drop),
        done => done,
    })
}

/// Waits until the peer accepts more bytes. Returns false if the stream has ended.
fn poll_window(stream: &mut SendStream<Bytes>, cx: &mut Context<'_>) -> Poll<bool> {
    while stream.capacity() == 0 {
        if !matches!(ready!(stream.poll_capacity(cx)), Some(Ok(_))) {
            return Poll::Ready(false);
        }
    }
    Poll::Ready(true)
}
