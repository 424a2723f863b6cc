//! The first read of a message, which may return all of it.

use std::{
    cell::RefCell,
    io,
    mem::MaybeUninit,
    pin::Pin,
    task::{Context, Poll, ready},
};

use bytes::Bytes;
use tokio::io::{AsyncRead, ReadBuf};

use super::{
    allowance::SMALL_READ_BYTES,
    budget::{Budget, Holding},
};

/// The most that is read while the budget is ample. The rest of a longer message is left to hyper.
const MAX_BYTES: usize = 64 << 10;

thread_local! {
    static BUFFER: RefCell<Box<[MaybeUninit<u8>]>> = RefCell::new(Box::new_uninit_slice(MAX_BYTES));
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

/// Waits for the next bytes of a transport, or for their end, without holding a buffer.
pub(crate) fn poll_arrival(
    transport: &mut (impl AsyncRead + Unpin),
    budget: &Budget,
    cx: &mut Context<'_>,
) -> Poll<io::Result<Bytes>> {
    let room = if budget.is_ample() {
        MAX_BYTES
    } else {
        SMALL_READ_BYTES
    };
    BUFFER.with_borrow_mut(|buffer| {
        let mut buffer = ReadBuf::uninit(&mut buffer[..room]);
        ready!(Pin::new(transport).poll_read(cx, &mut buffer))?;
        let bytes = buffer.filled().to_vec();
        if bytes.len() <= SMALL_READ_BYTES {
            return Poll::Ready(Ok(bytes.into()));
        }
        let mut _holding = budget.holding();
        _holding.add(bytes.len());
        Poll::Ready(Ok(Bytes::from_owner(Counted { bytes, _holding })))
    })
}

#[cfg(test)]
mod tests {
    use std::task::Waker;

    use super::*;

    #[test]
    fn a_long_read_needs_an_ample_budget_and_counts_in_it() {
        for (max, expected, held) in [(1 << 30, MAX_BYTES, MAX_BYTES), (0, SMALL_READ_BYTES, 0)] {
            let budget = Budget::new(max);
            let cx = &mut Context::from_waker(Waker::noop());
            let Poll::Ready(Ok(mut bytes)) = poll_arrival(&mut tokio::io::repeat(1), &budget, cx)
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
