//! Parts of a decision, as global functions. Those that need the packet's context are in [`crate::hook`].
//!
//! The verifier checks a global function once, and any other function for each state of its callers. Without these,
//! Linux 6.18 gives up. A global function cannot take a pointer into a map, so it looks up the state again. Its caller
//! passes its own pointer to `black_box` first, so that the compiler expects the call to read and change the state.

use core::ptr;

use aya_ebpf::bindings::xdp_md;
use weir_limiter::{Environment as _, KeyRequest, PacketState};

use super::{Maps, KernelEnvironment};

/// The environment of code that never looks at the packet's context, and so serves both hooks. The verifier would refuse
/// any use of this one.
const WITHOUT_CONTEXT: KernelEnvironment<*mut xdp_md> = KernelEnvironment {
    context: ptr::null_mut(),
};

/// Runs the body of a global function. The verifier demands a result.
#[inline(always)]
pub(crate) fn with_state(act: impl FnOnce(&mut PacketState) -> u32) -> u32 {
    WITHOUT_CONTEXT.with_state(act).unwrap_or(0)
}

#[unsafe(no_mangle)]
#[inline(never)]
pub(crate) extern "C" fn weir_find_first_limits() -> u32 {
    with_state(|state| weir_limiter::find_first_limits(&WITHOUT_CONTEXT, state).into())
}

#[unsafe(no_mangle)]
#[inline(never)]
pub(crate) extern "C" fn weir_look_up_source() -> u32 {
    with_state(|state| weir_limiter::look_up_source(&WITHOUT_CONTEXT, state).into())
}

#[unsafe(no_mangle)]
#[inline(never)]
pub(crate) extern "C" fn weir_find_marked_plan(generation: u64, position: u32) -> u32 {
    WITHOUT_CONTEXT
        .with_state(|state| {
            weir_limiter::find_marked_plan(&WITHOUT_CONTEXT, generation, position, state)
        })
        .unwrap_or(weir_limiter::NO_PLAN)
}

#[unsafe(no_mangle)]
#[inline(never)]
pub(crate) extern "C" fn weir_select_service(generation: u64) -> u32 {
    with_state(|state| {
        weir_limiter::select_service(&WITHOUT_CONTEXT, generation, state)
            .is_some()
            .into()
    })
}

#[unsafe(no_mangle)]
#[inline(never)]
pub(crate) extern "C" fn weir_make_plan(generation: u64) -> u32 {
    with_state(|state| {
        weir_limiter::make_plan(&WITHOUT_CONTEXT, generation, state);
        1
    })
}

#[unsafe(no_mangle)]
#[inline(never)]
pub(crate) extern "C" fn weir_count_matches() -> u32 {
    with_state(|state| {
        weir_limiter::count_matches(&WITHOUT_CONTEXT, state);
        1
    })
}

#[unsafe(no_mangle)]
#[inline(never)]
pub(crate) extern "C" fn weir_charge_ahead(rule: u32, now: u64) -> u32 {
    with_state(|state| {
        weir_limiter::charge_ahead(&WITHOUT_CONTEXT, rule, now, &mut state.prepaid);
        1
    })
}

#[unsafe(no_mangle)]
#[inline(never)]
pub(crate) extern "C" fn weir_check_key(
    hash: u64,
    cost_ns: u64,
    burst_ns: u64,
    now: u64,
    options: u32,
) -> u64 {
    KeyRequest {
        hash,
        cost_ns,
        burst_ns,
    }
    .check_both_lines(&Maps, now, options)
}
