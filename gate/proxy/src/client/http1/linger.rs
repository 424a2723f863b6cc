//! The close of a connection whose client may still be sending.
//!
//! A close with unread bytes is a reset, which can destroy the response. And many clients write their whole body
//! before they read. So the gate closes its sending side, and discards what arrives (RFC 9112, section 9.6).

use std::{
    future::poll_fn,
    io,
    mem::MaybeUninit,
    pin::Pin,
    task::{Poll, ready},
    time::Duration,
};

use tokio::{
    io::{AsyncRead as _, AsyncWriteExt as _, ReadBuf},
    time::timeout,
};

use crate::{
    client::stream::Transport,
    exchange::request::DISCARD_TIMEOUT,
    watch::{Phase, Watch},
};

/// The silence after which a client that has sent more counts as finished.
const MAX_SILENCE: Duration = Duration::from_secs(5);
/// The most that is discarded. [`Phase::Closing`] bounds the time.
const MAX_BYTES: usize = 1 << 30;
/// The size of a read. The buffer is on the stack, and only during the call.
const READ_BYTES: usize = 64 << 10;

pub(super) async fn close(mut transport: Box<dyn Transport>, watch: &Watch) -> io::Result<()> {
    transport.shutdown().await?;
    watch.enter(Phase::Closing);
    let (mut patience, mut discarded) = (DISCARD_TIMEOUT, 0);
    while discarded < MAX_BYTES {
        let read = poll_fn(|cx| {
            let mut buffer = [MaybeUninit::uninit(); READ_BYTES];
            let mut buffer = ReadBuf::uninit(&mut buffer);
            ready!(Pin::new(&mut transport).poll_read(cx, &mut buffer))?;
            Poll::Ready(io::Result::Ok(buffer.filled().len()))
        });
        match timeout(patience, read).await?? {
            0 => break,
            bytes => discarded += bytes,
        }
        patience = MAX_SILENCE;
    }
    Ok(())
}
