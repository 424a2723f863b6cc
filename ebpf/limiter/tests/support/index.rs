//! An [`Index`] in memory.

use std::cell::UnsafeCell;

use weir_abi::Index;

/// An index that a host changes between two decisions.
pub struct HostIndex(Box<UnsafeCell<Index>>);

impl HostIndex {
    pub fn zeroed() -> Self {
        // SAFETY: an index consists of integers. It is too large for a thread's stack.
        Self(unsafe { Box::new_zeroed().assume_init() })
    }

    pub fn get(&self) -> &Index {
        // SAFETY: it changes only between decisions, which keep no reference.
        unsafe { &*self.0.get() }
    }

    pub fn change(&self, change: impl FnOnce(&mut Index)) {
        // SAFETY: as above.
        change(unsafe { &mut *self.0.get() });
    }
}
