//! The size of hyper's reads on one connection, which decides the size of its buffers.
//!
//! hyper doubles its buffer whenever a read fills it, so each read is a little shorter than a power of two. A body in
//! transit has two such buffers: one part waits for the receiver, and the next one has been read.

use std::{
    io,
    pin::Pin,
    task::{Context, Poll, ready},
};

use bytes::Bytes;
use tokio::io::{AsyncRead, AsyncReadExt as _, ReadBuf};

use super::budget::{Budget, Holding};

/// The buffer that every connection may have, even if the budget has no room for it.
pub(crate) const SMALL_BYTES: usize = 8 << 10;
/// The most that is read into it at once.
pub(crate) const SMALL_READ_BYTES: usize = SMALL_BYTES - 1;
/// The buffer of a connection that has filled the small one.
const MEDIUM_BYTES: usize = 16 << 10;
/// The buffer of one that has filled that too, while the budget has much room.
const LARGE_BYTES: usize = 128 << 10;
/// The most that is read into that one at once, and the bound of hyper's buffers. hyper sends a part of this size before
/// it asks for the next, so the body does not pause, and its buffer stays in the processor's cache.
pub(crate) const LARGE_READ_BYTES: usize = LARGE_BYTES - CACHE_LINE_BYTES;
/// The parts of a long body are multiples of this, since the kernel copies whole cache lines faster.
const CACHE_LINE_BYTES: usize = 64;
/// The other buffers of a long body: hyper's for the two heads that it has written, and for reading the other side.
const OTHER_BYTES: usize = 3 * SMALL_BYTES;
/// The bytes of long bodies after which a connection gets larger buffers even if the budget is not ample. Linux takes
/// at most this many for a receiver that reads nothing.
const PROVEN_BYTES: usize = 4 << 20;

/// The buffers that a connection may use. They never shrink, because hyper keeps them.
pub(crate) struct Allowance {
    buffer_bytes: usize,
    /// The sum of the reads that have filled it.
    moved_bytes: usize,
    holding: Holding,
}

impl Allowance {
    pub(crate) fn new(budget: &Budget) -> Self {
        Self {
            buffer_bytes: SMALL_BYTES,
            moved_bytes: 0,
            holding: budget.holding(),
        }
    }

    /// Returns an allowance for new, small buffers on the same connection, if these count in the budget.
    pub(crate) fn successor(&self) -> Option<Self> {
        (self.holding.bytes() > 0).then(|| Self {
            moved_bytes: self.moved_bytes,
            ..Self::new(self.holding.budget())
        })
    }

    /// Reads a part of a body, and allows larger parts if that one was as large as it could be.
    pub(crate) fn poll_read(
        &mut self,
        source: impl AsyncRead + Unpin,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if ready!(poll_fill(source, self.read_bytes(), cx, buffer))? {
            self.grow();
        }
        Poll::Ready(Ok(()))
    }

    const fn read_bytes(&self) -> usize {
        match self.buffer_bytes {
            SMALL_BYTES => SMALL_READ_BYTES,
            larger => larger - CACHE_LINE_BYTES,
        }
    }

    fn grow(&mut self) {
        self.moved_bytes = self.moved_bytes.saturating_add(self.buffer_bytes);
        let (budget, is_proven) = (self.holding.budget(), self.moved_bytes > PROVEN_BYTES);
        let larger = match self.buffer_bytes {
            SMALL_BYTES if budget.is_ample() || is_proven => MEDIUM_BYTES,
            MEDIUM_BYTES if budget.is_ample() || is_proven && budget.is_half_free() => LARGE_BYTES,
            present => present,
        };
        if self.holding.try_grow_to(2 * larger + OTHER_BYTES) {
            self.buffer_bytes = larger;
        }
    }

    /// Reads a part of a head, in steps so small that its buffer is never much larger than the head.
    pub(crate) fn poll_read_head(
        source: impl AsyncRead + Unpin,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        poll_fill(source, SMALL_READ_BYTES, cx, buffer).map_ok(drop)
    }
}

/// Moves bytes of an earlier read into `buffer`, so few that hyper does not enlarge it.
pub(crate) fn replay(unread: &mut Bytes, buffer: &mut ReadBuf<'_>) {
    let length = unread.len().min(buffer.remaining()).min(SMALL_READ_BYTES);
    buffer.put_slice(&unread[..length]);
    // An empty slice keeps no memory.
    *unread = unread.slice(length..);
}

/// Reads at most `bound` bytes. Returns true if it has read that many.
fn poll_fill(
    source: impl AsyncRead + Unpin,
    bound: usize,
    cx: &mut Context<'_>,
    buffer: &mut ReadBuf<'_>,
) -> Poll<io::Result<bool>> {
    let mut limited = source.take(bound as u64);
    ready!(Pin::new(&mut limited).poll_read(cx, buffer))?;
    Poll::Ready(Ok(limited.limit() == 0))
}

#[cfg(test)]
mod tests {
    use std::task::Waker;

    use super::*;

    #[test]
    fn reads_grow_only_as_far_as_the_budget_allows() {
        for (max, expected) in [
            (1 << 30, [8_191, 16_320, LARGE_READ_BYTES]),
            (256 << 10, [8_191, 16_320, 16_320]),
            (1 << 10, [8_191; 3]),
        ] {
            let budget = Budget::new(max);
            let mut allowance = Allowance::new(&budget);
            for length in expected {
                let mut bytes = vec![0; 2 * LARGE_BYTES];
                let mut buffer = ReadBuf::new(&mut bytes);
                let cx = &mut Context::from_waker(Waker::noop());
                assert!(
                    allowance
                        .poll_read(tokio::io::repeat(1), cx, &mut buffer)
                        .is_ready()
                );
                assert_eq!(buffer.filled().len(), length, "of {max}");
            }
            assert!(budget.held() <= max);
        }
    }

    #[test]
    fn a_budget_that_is_not_ample_enlarges_only_the_buffers_of_lasting_transfers() {
        for (divisor, largest) in [(2, MEDIUM_BYTES), (4, LARGE_BYTES)] {
            let budget = Budget::new(256 << 20);
            let mut others = budget.holding();
            others.add(budget.max() / divisor);
            let mut allowance = Allowance::new(&budget);
            for expected in [SMALL_BYTES, largest] {
                (0..PROVEN_BYTES / SMALL_BYTES).for_each(|_| allowance.grow());
                assert_eq!(allowance.buffer_bytes, expected);
                assert_eq!(budget.held() - others.bytes(), 2 * expected + OTHER_BYTES);
            }
        }
    }
}
