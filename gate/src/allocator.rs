//! The allocator of the gate's programs. HTTP allocates often, and mimalloc is faster than the C library.

use std::alloc::{GlobalAlloc, Layout};

use libmimalloc_sys::{
    mi_free, mi_malloc, mi_malloc_aligned, mi_realloc_aligned, mi_zalloc_aligned,
};

/// mimalloc. Its path for aligned blocks is slower, and pads them, so only layouts that need it take it.
#[derive(Debug)]
pub struct Allocator;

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
