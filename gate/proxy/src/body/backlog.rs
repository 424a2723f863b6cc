//! The parts of a body that its receiver has not taken yet.
//!
//! hyper and h2 would take parts until they hold 128 kB, and tell nobody when they have sent one. But they drop it
//! then, so each part notes its own drop, and the body pauses while too many exist.

use std::{
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
    task::{Context, Poll},
};

use bytes::Bytes;
use futures::task::AtomicWaker;

use super::{
    allowance::SMALL_BYTES,
    budget::{Budget, Holding},
};

/// The unsent bytes at which a body pauses. Two parts reach it, and so does one that has filled most of a small buffer.
const MAX_UNSENT_BYTES: usize = MIN_PART_BYTES + 1;
/// The same while the budget is ample, so that several parts leave in one write.
const MAX_BATCHED_BYTES: usize = 64 << 10;
/// The least that a part counts, since it keeps the buffer in which it arrived.
const MIN_PART_BYTES: usize = 4 << 10;

/// The account of one body. It needs no memory for a body that is one small part.
#[derive(Default)]
pub(crate) struct Backlog(Option<Arc<Unsent>>);

#[derive(Default)]
struct Unsent {
    bytes: AtomicUsize,
    body: AtomicWaker,
}

struct Part {
    bytes: Bytes,
    unsent: Arc<Unsent>,
    _holding: Option<Holding>,
}

impl Backlog {
    /// Waits until the receiver has taken enough for the next part to be read.
    pub(crate) fn poll_room(&self, budget: &Budget, cx: &Context<'_>) -> Poll<()> {
        let Some(unsent) = &self.0 else {
            return Poll::Ready(());
        };
        let has_room = || match unsent.bytes.load(Relaxed) {
            ..MAX_UNSENT_BYTES => true,
            bytes => bytes < MAX_BATCHED_BYTES && budget.is_ample(),
        };
        if has_room() {
            return Poll::Ready(());
        }
        // The parts are dropped on the thread of their body, so none has gone since the test.
        unsent.body.register(cx.waker());
        Poll::Pending
    }

    /// Waits until the receiver has taken all parts that count.
    pub(crate) fn poll_sent(&self, cx: &Context<'_>) -> Poll<()> {
        match &self.0 {
            Some(unsent) if unsent.bytes.load(Relaxed) > 0 => {
                unsent.body.register(cx.waker());
                Poll::Pending
            }
            _ => Poll::Ready(()),
        }
    }

    /// Returns the same bytes as a part that counts until it is dropped.
    ///
    /// One part belongs to the buffers of the connection that has read it. Further ones count in the budget, and so
    /// does the last one, which outlasts its use of that connection.
    pub(crate) fn issue(&mut self, bytes: Bytes, is_last: bool, budget: &Budget) -> Bytes {
        if is_last && bytes.len() <= SMALL_BYTES {
            return bytes;
        }
        let unsent = self.0.get_or_insert_default().clone();
        let earlier = unsent.bytes.fetch_add(weight(&bytes), Relaxed);
        let _holding = (earlier > 0 || is_last).then(|| {
            let mut holding = budget.holding();
            holding.add(weight(&bytes));
            holding
        });
        Bytes::from_owner(Part {
            bytes,
            unsent,
            _holding,
        })
    }
}

fn weight(bytes: &Bytes) -> usize {
    bytes.len().max(MIN_PART_BYTES)
}

impl AsRef<[u8]> for Part {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl Drop for Part {
    fn drop(&mut self) {
        self.unsent.bytes.fetch_sub(weight(&self.bytes), Relaxed);
        self.unsent.body.wake();
    }
}

#[cfg(test)]
mod tests {
    use std::task::Waker;

    use super::*;

    #[test]
    fn a_body_pauses_until_the_last_slice_of_its_parts_is_dropped() {
        let cx = Context::from_waker(Waker::noop());
        for (max, part_bytes, expected) in [
            (0, 16 << 10, 1),
            (0, SMALL_BYTES - 1, 1),
            (0, 1, 2),
            (1 << 30, 16 << 10, 4),
        ] {
            let (budget, mut backlog) = (Budget::new(max), Backlog::default());
            let mut slices = Vec::new();
            while backlog.poll_room(&budget, &cx).is_ready() {
                slices.push(
                    backlog
                        .issue(vec![0; part_bytes].into(), false, &budget)
                        .slice(..1),
                );
            }
            assert_eq!(slices.len(), expected);
            assert_eq!(
                budget.held(),
                (expected - 1) * part_bytes.max(MIN_PART_BYTES)
            );
            slices.clear();
            assert!(backlog.poll_room(&budget, &cx).is_ready() && budget.held() == 0);
        }
    }
}
