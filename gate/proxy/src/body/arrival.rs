//! The first read of a message, which may return all of it.

use std::{
    cell::RefCell,
    io,
    mem::take,
    pin::pin,
    task::{Context, Poll, ready},
};

use bytes::{BufMut as _, Bytes};
use tokio::io::{AsyncRead, AsyncReadExt as _};

use super::{
    allowance::{LARGE_READ_BYTES, SMALL_READ_BYTES},
    budget::{Budget, Holding},
};

thread_local! {
    /// The room for a read. It is empty between two of them.
    static BUFFER: RefCell<Vec<u8>> = RefCell::default();
}

/// Bytes beyond the buffer that every connection may have. They count in the budget until their last slice is dropped.
struct Counted {
    bytes: Vec<u8>,
    _holding: Holding,
}

impl AsRef<[u8]> for Counted {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

/// Waits for the next bytes of a transport, or for their end, without holding a buffer. It reads up to `max_bytes`
/// while the budget is ample.
pub(crate) fn poll_arrival(
    transport: &mut (impl AsyncRead + Unpin),
    max_bytes: usize,
    budget: &Budget,
    cx: &mut Context<'_>,
) -> Poll<io::Result<Bytes>> {
    let room = if budget.is_ample() {
        max_bytes
    } else {
        SMALL_READ_BYTES
    };
    BUFFER.with_borrow_mut(|buffer| {
        buffer.reserve_exact(LARGE_READ_BYTES);
        let length = ready!(pin!(transport.read_buf(&mut buffer.limit(room))).poll(cx))?;
        let bytes = if length > buffer.capacity() / 2 {
            take(buffer)
        } else {
            buffer.clone()
        };
        buffer.clear();
        Poll::Ready(Ok(counted(bytes, budget)))
    })
}

/// Returns bytes that have arrived, which count in the budget if they are many.
pub(crate) fn counted(bytes: Vec<u8>, budget: &Budget) -> Bytes {
    if bytes.len() <= SMALL_READ_BYTES {
        return bytes.into();
    }
    let mut _holding = budget.holding();
    _holding.add(bytes.capacity());
    Bytes::from_owner(Counted { bytes, _holding })
}

#[cfg(test)]
mod tests {
    use std::task::Waker;

    use super::*;

    #[test]
    fn a_long_read_needs_an_ample_budget_and_counts_in_it() {
        for (max, expected, held) in [
            (1 << 30, LARGE_READ_BYTES, LARGE_READ_BYTES),
            (0, SMALL_READ_BYTES, 0),
        ] {
            let budget = Budget::new(max);
            let cx = &mut Context::from_waker(Waker::noop());
            let Poll::Ready(Ok(mut bytes)) =
                poll_arrival(&mut tokio::io::repeat(1), LARGE_READ_BYTES, &budget, cx)
            else {
                panic!("the bytes have arrived");
            };
            assert_eq!(bytes.len(), expected);
            bytes.truncate(1);
            assert_eq!(budget.held(), held);
            drop(bytes);
            assert_eq!(budget.held(), 0);
        }
    }
}
