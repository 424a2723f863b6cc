//! Access to words that CPUs share.

use core::{
    arch::asm,
    intrinsics::{AtomicOrdering, atomic_cxchg},
    ptr,
};

use weir_bucket::Memory;

/// True unless the processor keeps the order of plain loads. The layout for tests has the barriers on any machine.
const NEEDS_BARRIERS: bool = !cfg!(bpf_target_arch = "x86_64") || cfg!(feature = "other-layout");

/// Volatile loads and stores, and the instruction set's compare-exchange.
///
/// The target has no atomic types, but the intrinsic compiles to `cmpxchg`. Plain loads keep their order on x86. On
/// other architectures a [`barrier`] follows each load. `docs/internals/adr/0048-ordered-loads-on-arm64.md` has the argument.
pub(crate) struct KernelMemory;

/// Orders all earlier accesses before all later ones, and writes only this CPU's stack. BPF has no instruction for
/// that, but an exchange is a full barrier whatever word it changes.
///
/// It returns `value`, which it exchanges with a copy. A register of its own would make the callers need more stack than
/// Linux 6.1 allows.
#[inline(always)]
fn barrier(mut value: u64) -> u64 {
    if NEEDS_BARRIERS {
        let mut word = value;
        // SAFETY: the word is valid. The compiler would remove an atomic operation on a local variable.
        unsafe {
            asm!(
                "{value} = xchg_64({word} + 0, {value})",
                word = in(reg) &raw mut word,
                value = inout(reg) value,
                options(nostack),
            );
        }
    }
    value
}

impl Memory for KernelMemory {
    #[inline(always)]
    unsafe fn load(word: *const u64) -> u64 {
        // SAFETY: the caller promises a valid word.
        barrier(unsafe { ptr::read_volatile(word) })
    }

    #[inline(always)]
    unsafe fn peek_byte(word: *const u64, number: u32) -> u8 {
        // SAFETY: the caller promises a valid word, and the target is little-endian.
        unsafe { ptr::read_volatile(word.cast::<u8>().add(number as usize % 8)) }
    }

    #[inline(always)]
    unsafe fn store(word: *mut u64, value: u64) {
        // SAFETY: the caller promises a valid word.
        unsafe { ptr::write_volatile(word, value) };
    }

    #[inline(always)]
    unsafe fn compare_exchange(word: *mut u64, current: u64, new: u64) -> u64 {
        // SAFETY: the caller promises a valid word.
        let (was, _) = unsafe {
            atomic_cxchg::<u64, { AtomicOrdering::SeqCst }, { AtomicOrdering::SeqCst }>(
                word, current, new,
            )
        };
        // A compare-exchange that fails is only a load.
        barrier(was)
    }
}
