//! Weir's kernel programs: a shell around `weir-limiter`.
//!
//! `weir_xdp` and `weir_tc` decide about every packet of an interface, each at its hook. `weir_egress` records the
//! connections that leave the host. `install` is never attached: the daemon
//! runs it through `BPF_PROG_TEST_RUN` with grants as its data. So there is no pause between
//! reading clock and bucket and publishing the grant, and user space needs no capability for it.
//! `sweep` cleans the table of keys in the same way.
#![no_std]
#![no_main]
#![feature(core_intrinsics, asm_experimental_arch)]
#![allow(internal_features)]

mod context;
mod counters;
mod egress;
mod environment;
mod estimate;
mod hook;
mod kernel_memory;
mod maps;
mod requests;
mod sighting;
mod sockets;
mod tc;
mod xdp;

use aya_ebpf::{
    bindings::{TC_ACT_UNSPEC, xdp_action::XDP_PASS},
    macros::{classifier, xdp},
    programs::{TcContext, XdpContext},
};
use weir_abi::maps::MAX_CHAIN_LENGTH;

/// Decides about a packet. The macro wraps it in another function, which would otherwise call it.
#[xdp(frags)]
#[inline(always)]
fn weir_xdp(context: XdpContext) -> u32 {
    hook::decide(context.ctx)
}

/// Decides about a packet, and hands it to the next program if it passes.
#[xdp]
#[inline(always)]
fn weir_chain(context: XdpContext) -> u32 {
    decide_and_chain(&context)
}

/// The same. The kernel chains only programs that agree about frames in several buffers.
#[xdp(frags)]
#[inline(always)]
fn weir_chain_frag(context: XdpContext) -> u32 {
    decide_and_chain(&context)
}

#[inline(always)]
fn decide_and_chain(context: &XdpContext) -> u32 {
    let action = hook::decide(context.ctx);
    if action == XDP_PASS {
        for index in 0..maps::CHAIN_LENGTH.load().min(MAX_CHAIN_LENGTH as u32) {
            // SAFETY: this is the entry function, and it holds nothing. The call returns only for an empty entry.
            unsafe { maps::CHAIN.tail_call(context, index) };
        }
    }
    action
}

/// Decides about a packet at tc ingress.
#[classifier]
#[inline(always)]
fn weir_tc(context: TcContext) -> i32 {
    hook::decide(context.skb.skb).cast_signed()
}

/// Records a packet's connection at tc egress, and leaves the packet to the next program.
#[classifier]
#[inline(always)]
fn weir_egress(context: TcContext) -> i32 {
    let _ = egress::record(context.skb.skb);
    TC_ACT_UNSPEC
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
