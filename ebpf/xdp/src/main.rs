//! Weir's kernel programs: a shell around `weir-limiter`.
//!
//! `weir_xdp` decides about every packet of an interface. `install` is never attached: the daemon
//! runs it through `BPF_PROG_TEST_RUN` with grants as its data. So there is no pause between
//! reading clock and bucket and publishing the grant, and user space needs no capability for it.
//! `sweep` cleans the table of keys in the same way.
#![no_std]
#![no_main]
#![feature(core_intrinsics)]
#![allow(internal_features)]

mod environment;
mod frame;
mod global;
mod kernel_memory;
mod maps;
mod requests;
mod sockets;

use aya_ebpf::{
    bindings::{xdp_action, xdp_md},
    macros::xdp,
    programs::XdpContext,
};
use weir_abi::Reason;
use weir_limiter::{Frame as _, Packet};

use crate::{environment::Surroundings, frame::XdpFrame};

/// Decides about a packet. The macro wraps it in another function, which would otherwise call it.
#[xdp(frags)]
#[inline(always)]
fn weir_xdp(context: XdpContext) -> u32 {
    let decided = weir_fast_path(context.ctx);
    if decided != UNDECIDED {
        return decided;
    }
    let frame = XdpFrame::new(&context);
    let surroundings = Surroundings {
        context: context.ctx,
    };
    let headers = |packet: &mut Packet| frame.headers(packet);
    action(weir_limiter::decide(&surroundings, frame.length(), headers))
}

const UNDECIDED: u32 = xdp_action::XDP_ABORTED;

/// Returns an action, or [`UNDECIDED`]. It is a [global function](global). The general path cannot be one, since it
/// needs all of the stack that Linux 6.1 allows.
#[unsafe(no_mangle)]
#[inline(never)]
extern "C" fn weir_fast_path(context: *mut xdp_md) -> u32 {
    let frame = || XdpFrame::regular(&XdpContext::new(context));
    weir_limiter::decide_fast(&Surroundings { context }, frame).map_or(UNDECIDED, action)
}

#[inline(always)]
const fn action(reason: Reason) -> u32 {
    if reason.passes() {
        xdp_action::XDP_PASS
    } else {
        xdp_action::XDP_DROP
    }
}

/// Installs grants. The data is a header with requests, into which their status is written.
#[xdp]
fn install(context: XdpContext) -> u32 {
    requests::install_all(&context)
}

/// Frees idle slots of the table of keys. The data is a request, into which the number of busy
/// slots is written.
#[xdp]
fn sweep(context: XdpContext) -> u32 {
    requests::sweep_lines(&context)
}

#[panic_handler]
fn panic(_: &core::panic::PanicInfo<'_>) -> ! {
    // The verifier accepts no endless loop, so a program that could panic does not load.
    loop {}
}

/// The kernel requires a licence, and permits some helpers only to GPL programs.
#[unsafe(link_section = "license")]
#[unsafe(no_mangle)]
static LICENSE: [u8; 13] = *b"Dual MIT/GPL\0";
