//! The bytes of bodies that all connections of a gate may buffer together.

use std::sync::{
    Arc,
    atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed},
};

/// The part of the budget that may be spent on the speed of new transfers, any of which can stall.
const AMPLE_DIVISOR: usize = 16;

/// A handle to a budget. Clones share it.
#[derive(Clone)]
pub(crate) struct Budget(Arc<State>);

struct State {
    max: AtomicUsize,
    /// Invariant: it is the sum of all [`Holding`]s.
    held: AtomicUsize,
    shortages: AtomicU64,
}

/// Bytes that count in a budget until this is dropped.
pub(crate) struct Holding {
    budget: Budget,
    bytes: usize,
}

impl Budget {
    pub(crate) fn new(max: usize) -> Self {
        Self(Arc::new(State {
            max: max.into(),
            held: 0.into(),
            shortages: 0.into(),
        }))
    }

    pub(crate) fn set_max(&self, max: usize) {
        self.0.max.store(max, Relaxed);
    }

    pub(crate) fn max(&self) -> usize {
        self.0.max.load(Relaxed)
    }

    pub(crate) fn held(&self) -> usize {
        self.0.held.load(Relaxed)
    }

    /// Returns true if so little is held that larger buffers may be used for speed.
    pub(crate) fn is_ample(&self) -> bool {
        self.held() < self.max() / AMPLE_DIVISOR
    }

    /// Returns true if larger buffers may be used for a connection that has kept its bodies moving.
    pub(crate) fn is_half_free(&self) -> bool {
        self.held() < self.max() / 2
    }

    /// Returns the number of times that the budget has not sufficed.
    pub(crate) fn shortages(&self) -> u64 {
        self.0.shortages.load(Relaxed)
    }

    pub(crate) fn note_shortage(&self) {
        self.0.shortages.fetch_add(1, Relaxed);
    }

    /// Returns a holding without bytes.
    pub(crate) fn holding(&self) -> Holding {
        Holding {
            budget: self.clone(),
            bytes: 0,
        }
    }
}

impl Holding {
    pub(crate) const fn budget(&self) -> &Budget {
        &self.budget
    }

    pub(crate) const fn bytes(&self) -> usize {
        self.bytes
    }

    /// Grows to `bytes`, unless it has them. Returns false, and notes a shortage, if the budget has no room.
    pub(crate) fn try_grow_to(&mut self, bytes: usize) -> bool {
        if bytes <= self.bytes {
            return true;
        }
        let (more, max) = (bytes - self.bytes, self.budget.max());
        let grow = |held: usize| held.checked_add(more).filter(|&sum| sum <= max);
        let has_grown = self
            .budget
            .0
            .held
            .try_update(Relaxed, Relaxed, grow)
            .is_ok();
        match has_grown {
            true => self.bytes = bytes,
            false => self.budget.note_shortage(),
        }
        has_grown
    }

    /// Adds bytes that have arrived already, even beyond the budget.
    pub(crate) fn add(&mut self, bytes: usize) {
        self.bytes += bytes;
        self.budget.0.held.fetch_add(bytes, Relaxed);
    }

    pub(crate) fn release(&mut self, bytes: usize) {
        self.bytes -= bytes;
        self.budget.0.held.fetch_sub(bytes, Relaxed);
    }
}

impl Drop for Holding {
    fn drop(&mut self) {
        if self.bytes > 0 {
            self.release(self.bytes);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn holdings_grow_only_within_the_budget_and_give_their_bytes_back() {
        let budget = Budget::new(100);
        let [mut first, mut second] = [budget.holding(), budget.holding()];
        assert!(first.try_grow_to(60) && second.try_grow_to(40) && first.try_grow_to(10));
        assert!(!second.try_grow_to(41));
        assert_eq!((budget.held(), budget.shortages()), (100, 1));
        drop(first);
        assert!(second.try_grow_to(100));
        drop(second);
        assert_eq!(budget.held(), 0);
    }
}
