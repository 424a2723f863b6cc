//! A packet at XDP.

use core::hint::cold_path;

use aya_ebpf::{
    bindings::{xdp_action, xdp_md},
    helpers::generated::{bpf_xdp_get_buff_len, bpf_xdp_load_bytes},
    programs::XdpContext,
};
use weir_limiter::{Merging, Packet, Parsed, parse};

use crate::{
    context::{
        Context,
        frame::{COPIED, LinearFrame, ScatteredFrame},
    },
    estimate::{USUAL_BYTES, estimate_merging},
    hook::global_functions,
    maps,
};

global_functions!(*mut xdp_md, "weir_xdp_");

impl Context for *mut xdp_md {
    const PASS: u32 = xdp_action::XDP_PASS;
    const DROP: u32 = xdp_action::XDP_DROP;

    #[inline(always)]
    fn interface(self) -> u32 {
        // SAFETY: the context is the one that the kernel handed to the program.
        unsafe { (*self).ingress_ifindex }
    }

    #[inline(always)]
    fn has_passed_before(self) -> bool {
        false
    }

    #[inline(always)]
    fn regular(self) -> Option<LinearFrame> {
        if may_have_fragments(self) {
            cold_path();
            let context = XdpContext::new(self);
            if whole_length(self) as usize != context.data_end() - context.data() {
                return None;
            }
        }
        // SAFETY: the context is the one that the kernel handed to the program. The verifier needs one read of each
        // pointer, which the compiler must not repeat.
        let [data, data_end] = unsafe {
            [&raw const (*self).data, &raw const (*self).data_end]
                .map(|field| field.read_volatile() as usize)
        };
        (data_end - data <= USUAL_BYTES as usize).then_some(LinearFrame::whole(data, data_end))
    }

    #[inline(always)]
    fn parse(self, packet: &mut Packet) -> Parsed {
        let context = XdpContext::new(self);
        let linear = (context.data_end() - context.data()) as u32;
        let length = if may_have_fragments(self) {
            whole_length(self)
        } else {
            linear
        };
        let mut merging = None;
        if length > USUAL_BYTES {
            cold_path();
            merging = estimate_merging(self.cast(), self.interface(), length);
        }
        if linear >= length && merging.is_none() {
            let frame = LinearFrame::whole(context.data(), context.data_end());
            return parse(&frame, packet);
        }
        cold_path();
        parse_scattered(self, merging.map_or(0, |one| one.payload_bytes), packet)
    }

    #[inline(always)]
    fn scattered(self) -> Option<ScatteredFrame<Self>> {
        ScatteredFrame::new(self, whole_length(self), 0, 0)
    }

    #[inline(always)]
    unsafe fn load_bytes(self, offset: u32, to: *mut u8, bytes: u32) -> bool {
        // SAFETY: the context is the packet's, and the caller promises the room.
        unsafe { bpf_xdp_load_bytes(self, offset, to.cast(), bytes) == 0 }
    }
}

/// Parses a frame from a copy of its headers, since some drivers put all bytes of a large frame, or of all frames,
/// into fragments. `payload_bytes` is 0 unless the frame is merged. A separate function in the kernel, since such
/// frames are rare.
#[inline(never)]
fn parse_scattered(context: *mut xdp_md, payload_bytes: u32, packet: &mut Packet) -> Parsed {
    let Some(frame) = context.scattered() else {
        return Parsed::Malformed;
    };
    frame.copy_beginning::<0, COPIED>();
    let merging = Merging {
        packets: 0,
        payload_bytes,
    };
    frame.parse(merging, packet)
}

#[inline(always)]
fn whole_length(context: *mut xdp_md) -> u32 {
    // SAFETY: the context is the one that the kernel handed to the program.
    (unsafe { bpf_xdp_get_buff_len(context) }) as u32
}

/// Returns true if a part of the packet may be in fragments. The kernel's record of the packet says
/// so without a call, if the loader has found it.
#[inline(always)]
fn may_have_fragments(context: *mut xdp_md) -> bool {
    /// `XDP_FLAGS_HAS_FRAGS`.
    const HAS_FRAGMENTS: u32 = 1;
    let offset = maps::PACKET_FLAGS_OFFSET.load() as usize;
    if offset == 0 {
        return true;
    }
    // SAFETY: the loader replaces the call by one of `bpf_cast_to_kern_ctx`, and knows the offset.
    unsafe {
        let cast: unsafe extern "C" fn(*mut xdp_md) -> *const u8 =
            core::mem::transmute(weir_abi::maps::CAST_TO_RECORD as usize);
        *cast(context).add(offset).cast::<u32>() & HAS_FRAGMENTS != 0
    }
}
