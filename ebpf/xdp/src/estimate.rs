//! Estimates the packets in a frame that is longer than its interface allows.
//!
//! XDP never sees the size of the segments. At tc it is missing if a driver has merged packets without saying so, as
//! that of Hyper-V does.

use core::ffi::c_void;

use aya_ebpf::helpers::generated::bpf_check_mtu;
use weir_limiter::Merging;

use crate::maps;

/// An Ethernet header, and two VLAN tags.
const LINK_BYTES: u32 = 14 + 8;
/// The MTU of most links, and so of most paths.
const USUAL_MTU: u32 = 1_500;
/// Maximum length of a regular frame on most links. Only longer frames are checked for merging.
pub(crate) const USUAL_BYTES: u32 = USUAL_MTU + LINK_BYTES;
/// Headers of IPv4 and TCP with time stamps.
const HEADER_BYTES: u32 = 52;
/// The smallest MTU that a host must support (RFC 791).
const LEAST_MTU: u32 = 576;

/// Returns the estimate for a frame of this length; `None` if it may have arrived as it is.
#[inline(always)]
pub(crate) fn estimate_merging(
    context: *mut c_void,
    interface: u32,
    length: u32,
) -> Option<Merging> {
    let mut mtu = 0_u32;
    // SAFETY: the context is the one that the kernel handed to the program, and the number is ours.
    let known = unsafe { bpf_check_mtu(context, 0, &raw mut mtu, 0, 0) };
    if known < 0 || mtu < LEAST_MTU {
        return None;
    }
    if mtu > USUAL_MTU && maps::MERGING.get_ptr(interface).is_some() {
        mtu = USUAL_MTU;
    }
    (length > mtu + LINK_BYTES).then_some(Merging {
        packets: 0,
        payload_bytes: mtu - HEADER_BYTES,
    })
}
