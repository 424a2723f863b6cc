//! The allocator of the gate's programs. HTTP allocates often, and mimalloc is faster than the C library.

use std::{
    alloc::{GlobalAlloc, Layout},
    ffi::{c_int, c_long},
};

use libmimalloc_sys::{
    mi_free, mi_malloc, mi_malloc_aligned, mi_realloc_aligned, mi_zalloc_aligned,
};

/// mimalloc. Its path for aligned blocks is slower, and pads them, so only layouts that need it take it.
#[derive(Debug)]
pub struct Allocator;

/// The number of `mi_option_purge_delay`, which the bindings lack.
const PURGE_DELAY_OPTION: c_int = 15;
/// The time after which free memory returns to the system. With mimalloc's own second, a gate whose tables grow has a peak
/// that is a tenth higher. With 10 ms, a busy proxy spends several per cent of its time on page faults.
const PURGE_DELAY_MS: c_long = 100;

unsafe extern "C" {
    fn mi_option_set_default(option: c_int, value: c_long);
}

impl Allocator {
    /// Sets the allocator's options. Call it before the program starts a thread.
    pub fn configure(&self) {
        // SAFETY: it stores a number in a table, after a check of the index.
        unsafe { mi_option_set_default(PURGE_DELAY_OPTION, PURGE_DELAY_MS) }
    }
}

// SAFETY: each function returns null or a block with the size and the alignment of its layout. Like any `malloc`,
// `mi_malloc` aligns every block at least to a word.
unsafe impl GlobalAlloc for Allocator {
    #[inline]
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        // SAFETY: the alignment of a layout is a power of two.
        unsafe {
            match layout.align() <= align_of::<usize>() {
                true => mi_malloc(layout.size()).cast(),
                false => mi_malloc_aligned(layout.size(), layout.align()).cast(),
            }
        }
    }

    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        // SAFETY: as above.
        unsafe { mi_zalloc_aligned(layout.size(), layout.align()).cast() }
    }

    #[inline]
    unsafe fn dealloc(&self, block: *mut u8, _: Layout) {
        // SAFETY: the caller promises a block of this allocator.
        unsafe { mi_free(block.cast()) }
    }

    unsafe fn realloc(&self, block: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        // SAFETY: the caller promises a block of this allocator.
        unsafe { mi_realloc_aligned(block.cast(), size, layout.align()).cast() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    unsafe extern "C" {
        fn mi_option_get(option: c_int) -> c_long;
    }

    /// A release of mimalloc that numbers its options anew would have another value there.
    #[test]
    fn the_option_replaces_a_delay_of_one_second() {
        // SAFETY: it reads a number from a table, after a check of the index.
        let delay_ms = || unsafe { mi_option_get(PURGE_DELAY_OPTION) };
        assert_eq!(delay_ms(), 1_000);
        Allocator.configure();
        assert_eq!(delay_ms(), PURGE_DELAY_MS);
    }
}
