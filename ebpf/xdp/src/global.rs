//! Parts of a decision, as global functions.
//!
//! The verifier checks a global function once, and any other function for each state of its callers. Without these,
//! Linux 6.18 gives up. A global function cannot take a pointer into a map, so it looks up the state again. Its caller
//! passes its own pointer to `black_box` first, so that the compiler expects the call to read and change the state.

use core::hint::black_box;

use aya_ebpf::bindings::xdp_md;
use weir_limiter::{Environment as _, FindNext, KeyRequest, PacketState, PrepaidTokens};

use crate::environment::{Maps, Surroundings};

#[inline(always)]
pub(crate) fn find_first_limits(surroundings: &Surroundings, state: *mut PacketState) -> bool {
    black_box(state);
    weir_find_first_limits(surroundings.context) != 0
}

#[inline(always)]
pub(crate) fn find_limits(surroundings: &Surroundings, count: u32, state: *mut PacketState) {
    black_box(state);
    weir_find_limits(surroundings.context, count);
}

#[inline(always)]
pub(crate) fn look_up_source(surroundings: &Surroundings, state: *mut PacketState) -> bool {
    black_box(state);
    weir_look_up_source(surroundings.context) != 0
}

#[inline(always)]
pub(crate) fn make_plan(surroundings: &Surroundings, generation: u64, state: *mut PacketState) {
    black_box(state);
    weir_make_plan(surroundings.context, generation);
}

#[inline(always)]
pub(crate) fn charge_ahead(
    surroundings: &Surroundings,
    rule: u32,
    now: u64,
    tokens: *mut PrepaidTokens,
) {
    black_box(tokens);
    weir_charge_ahead(surroundings.context, rule, now);
}

/// Runs the body of a global function. The verifier demands a result.
#[inline(always)]
fn with_state(
    context: *mut xdp_md,
    act: impl FnOnce(&Surroundings, &mut PacketState) -> bool,
) -> u32 {
    // The compiler would not pass an unused argument, and the verifier checks each one.
    let surroundings = Surroundings {
        context: black_box(context),
    };
    (surroundings.with_state(|state| act(&surroundings, state)) == Some(true)).into()
}

#[unsafe(no_mangle)]
#[inline(never)]
extern "C" fn weir_find_first_limits(context: *mut xdp_md) -> u32 {
    with_state(context, weir_limiter::find_first_limits)
}

#[unsafe(no_mangle)]
#[inline(never)]
extern "C" fn weir_find_limits(context: *mut xdp_md, count: u32) -> u32 {
    with_state(context, |surroundings, state| {
        surroundings.repeat::<FindNext>(count, state);
        true
    })
}

#[unsafe(no_mangle)]
#[inline(never)]
extern "C" fn weir_look_up_source(context: *mut xdp_md) -> u32 {
    with_state(context, weir_limiter::look_up_source)
}

#[unsafe(no_mangle)]
#[inline(never)]
extern "C" fn weir_make_plan(context: *mut xdp_md, generation: u64) -> u32 {
    with_state(context, |surroundings, state| {
        weir_limiter::make_plan(surroundings, generation, state);
        true
    })
}

#[unsafe(no_mangle)]
#[inline(never)]
extern "C" fn weir_charge_ahead(context: *mut xdp_md, rule: u32, now: u64) -> u32 {
    with_state(context, |surroundings, state| {
        weir_limiter::charge_ahead(surroundings, rule, now, &mut state.prepaid);
        true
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
