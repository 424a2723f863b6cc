//! Meters of work and memory. Each thread has its own, so that tests can run together.

use core::{
    alloc::{GlobalAlloc, Layout},
    cell::Cell,
};
use std::alloc::System;

std::thread_local! {
    static ACCESSES: Cell<u64> = const { Cell::new(0) };
    static BYTES: Cell<isize> = const { Cell::new(0) };
    static PEAK_BYTES: Cell<isize> = const { Cell::new(0) };
}

/// Counts an access to a source, an entry or a limit.
pub(crate) fn count_access() {
    ACCESSES.set(ACCESSES.get() + 1);
}

/// Returns the number of accesses that a call makes.
pub(super) fn accesses_of(call: impl FnOnce()) -> u64 {
    let before = ACCESSES.get();
    call();
    ACCESSES.get() - before
}

/// Returns the largest number of bytes that a call has allocated at one time, used or not.
pub(super) fn peak_bytes_of(call: impl FnOnce()) -> usize {
    BYTES.set(0);
    PEAK_BYTES.set(0);
    call();
    PEAK_BYTES.get().unsigned_abs()
}

fn count_bytes(change: isize) {
    BYTES.set(BYTES.get() + change);
    PEAK_BYTES.set(PEAK_BYTES.get().max(BYTES.get()));
}

struct CountingAllocator;

#[global_allocator]
static ALLOCATOR: CountingAllocator = CountingAllocator;

// SAFETY: every call goes to the system's allocator unchanged, and the counters allocate nothing.
unsafe impl GlobalAlloc for CountingAllocator {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        count_bytes(layout.size().cast_signed());
        // SAFETY: the caller keeps the same contract.
        unsafe { System.alloc(layout) }
    }

    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        count_bytes(layout.size().cast_signed());
        // SAFETY: as above.
        unsafe { System.alloc_zeroed(layout) }
    }

    unsafe fn dealloc(&self, pointer: *mut u8, layout: Layout) {
        count_bytes(-layout.size().cast_signed());
        // SAFETY: as above.
        unsafe { System.dealloc(pointer, layout) }
    }
}
