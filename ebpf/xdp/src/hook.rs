//! The steps of a decision, which are the same at XDP and at tc.

use core::hint::black_box;

use weir_limiter::{Frame as _, Merging, Origin, Parsed};

use crate::{
    context::{Context, FROM_HOST, FROM_INSIDE},
    environment::{KernelEnvironment, global::with_state},
    sighting,
};

/// Implements [`GlobalFunctions`](crate::context::GlobalFunctions) for a type of context. The prefix keeps the names of
/// the functions apart.
macro_rules! global_functions {
    ($context:ty, $prefix:literal) => {
        global_functions!($context, $prefix:
            fast_path(), parse_into_state(), general_path(parsed), find_limits(count), find_origin(),
            unmerge(packets, payload_bytes), has_quic_initial(offset)
        );
    };
    ($context:ty, $prefix:literal: $($name:ident($($argument:ident),*)),*) => {
        $(
            #[unsafe(export_name = concat!($prefix, stringify!($name)))]
            #[inline(never)]
            extern "C" fn $name(context: $context, $($argument: u32),*) -> u32 {
                $crate::hook::$name(context, $($argument),*)
            }
        )*

        impl $crate::context::GlobalFunctions for $context {
            $(
                #[inline(always)]
                fn $name(self, $($argument: u32),*) -> u32 {
                    $name(self, $($argument),*)
                }
            )*

            #[inline(always)]
            fn pointer(self) -> *mut core::ffi::c_void {
                self.cast()
            }
        }
    };
}
pub(crate) use global_functions;

/// The result of the fast path for a packet that it leaves to the general one. It is no verdict at either hook.
const UNDECIDED: u32 = 0;

/// Returns the program's result for a packet. The parser and the general path run one after the other, since together
/// they need more stack than Linux 6.1 allows.
#[inline(always)]
pub(crate) fn decide<C: Context>(context: C) -> u32 {
    match context.fast_path() {
        UNDECIDED => context.general_path(context.parse_into_state()),
        decided => decided,
    }
}

#[inline(always)]
pub(crate) fn fast_path<C: Context>(context: C) -> u32 {
    sighting::record(context.interface());
    if context.has_passed_before() {
        return C::PASS;
    }
    let reason = weir_limiter::decide_fast(&KernelEnvironment { context }, || context.regular());
    let Some(reason) = reason else {
        // Without a block of its own, this result would be set before each branch that leads here.
        black_box(());
        return UNDECIDED;
    };
    result::<C>(reason.passes())
}

#[inline(always)]
pub(crate) fn parse_into_state<C: Context>(context: C) -> u32 {
    with_state(|state| context.parse(&mut state.packet) as u32)
}

#[inline(always)]
pub(crate) fn general_path<C: Context>(context: C, parsed: u32) -> u32 {
    let parsed = match parsed {
        _ if parsed == Parsed::Ip as u32 => Parsed::Ip,
        _ if parsed == Parsed::NotIp as u32 => Parsed::NotIp,
        _ if parsed == Parsed::Tunnel as u32 => Parsed::Tunnel,
        _ if parsed == Parsed::TooManyHeaders as u32 => Parsed::TooManyHeaders,
        _ => Parsed::Malformed,
    };
    result::<C>(weir_limiter::decide(&KernelEnvironment { context }, |_| parsed).passes())
}

#[inline(always)]
const fn result<C: Context>(passes: bool) -> u32 {
    if passes { C::PASS } else { C::DROP }
}

#[inline(always)]
pub(crate) fn find_limits<C: Context>(context: C, count: u32) -> u32 {
    use weir_limiter::{Environment as _, FindNext};
    with_state(|state| {
        KernelEnvironment { context }.repeat::<FindNext>(count, state);
        0
    })
}

#[inline(always)]
pub(crate) fn find_origin<C: Context>(context: C) -> u32 {
    with_state(
        |state| match weir_limiter::find_origin(&KernelEnvironment { context }, &state.packet) {
            Some(Origin::Host) => FROM_HOST,
            Some(Origin::Inside) => FROM_INSIDE,
            None => 0,
        },
    )
}

#[inline(always)]
pub(crate) fn unmerge<C: Context>(context: C, packets: u32, payload_bytes: u32) -> u32 {
    let merging = Merging {
        packets,
        payload_bytes,
    };
    with_state(|state| {
        if let Some(frame) = context.scattered() {
            weir_limiter::unmerge(&frame, merging, &mut state.packet);
        }
        0
    })
}

/// Returns 1 if a QUIC Initial packet begins at an offset of [`Context::load_bytes`].
#[inline(always)]
pub(crate) fn has_quic_initial<C: Context>(context: C, offset: u32) -> u32 {
    let mut bytes = [0; 6];
    // SAFETY: the buffer has room for as many.
    let is_there = unsafe { context.load_bytes(offset, bytes.as_mut_ptr(), bytes.len() as u32) };
    (is_there && bytes.as_slice().is_quic_initial_at(0)).into()
}
