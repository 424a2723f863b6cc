//! Programs of somebody else, beside which a limiter has to work.

use aya_ebpf::{
    bindings::{TC_ACT_OK, xdp_action},
    macros::{classifier, xdp},
    programs::{TcContext, XdpContext},
};

/// Sends each frame back to its sender, as a load balancer sends it to a server.
#[xdp]
pub fn reflect(context: XdpContext) -> u32 {
    if context.data() + 12 > context.data_end() {
        return xdp_action::XDP_DROP;
    }
    let addresses = context.data() as *mut [u16; 3];
    // SAFETY: both addresses lie within the frame.
    unsafe { addresses.swap(addresses.add(1)) };
    xdp_action::XDP_TX
}

/// Accepts each packet, so that no later filter sees it.
#[classifier]
pub fn tc_accept(_context: TcContext) -> i32 {
    TC_ACT_OK
}
