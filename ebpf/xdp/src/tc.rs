//! A packet at tc ingress.
//!
//! The limiter reads Ethernet frames. Here a packet may begin with an Ethernet header, with its network header, or with
//! the outer headers that a tunnel has left behind, and the kernel has removed the first VLAN tag. So the frame is put
//! together from the kernel's own view: its protocol, and the bytes from its network header on.

use core::{hint::cold_path, mem::MaybeUninit};

use aya_ebpf::{
    bindings::{
        __sk_buff, TC_ACT_SHOT, TC_ACT_UNSPEC, bpf_hdr_start_off::BPF_HDR_START_NET, bpf_xfrm_state,
    },
    helpers::generated::{bpf_skb_load_bytes, bpf_skb_load_bytes_relative},
};
use weir_limiter::{Frame as _, Merging, Packet, Parsed};

use crate::{
    context::{
        Context,
        frame::{COPIED, ETHERNET_BYTES, ETHERTYPE, LinearFrame, ScatteredFrame},
    },
    estimate::{USUAL_BYTES, estimate_merging},
    hook::global_functions,
    maps,
};

/// The kernel keeps the offset of the network header in 16 bits.
const OFFSET_BITS: u32 = 16;
/// Only a tunnel's outer packet with long extension headers makes it need more than 8.
const USUAL_OFFSET_BITS: u32 = 8;

global_functions!(*mut __sk_buff, "weir_tc_");

impl Context for *mut __sk_buff {
    const PASS: u32 = TC_ACT_UNSPEC.cast_unsigned();
    const DROP: u32 = TC_ACT_SHOT.cast_unsigned();

    #[inline(always)]
    fn interface(self) -> u32 {
        // SAFETY: the context is the one that the kernel handed to the program.
        unsafe { (*self).ifindex }
    }

    /// IPsec hands a decrypted packet to the interface that has received the encrypted one, behind native XDP but before
    /// tc. With an interface of its own, it hands the packet to that.
    #[inline(always)]
    fn has_passed_before(self) -> bool {
        is_decrypted(self) && maps::IPSEC_INTERFACES.get_ptr(self.interface()).is_none()
    }

    #[inline(always)]
    fn regular(self) -> Option<LinearFrame> {
        // SAFETY: the context is the one that the kernel handed to the program.
        let buffer = unsafe { &*self };
        let [data, data_end] = linear_part(self);
        if buffer.gso_size != 0
            || buffer.len > USUAL_BYTES
            || !has_ethernet_length(self, data_end - data)
        {
            return None;
        }
        let frame = LinearFrame::part(data, data_end, buffer.len, buffer.vlan_present);
        let protocol = u16::from_be(buffer.protocol as u16);
        (frame.half(ETHERTYPE)? == protocol).then_some(frame)
    }

    #[inline(always)]
    fn parse(self, packet: &mut Packet) -> Parsed {
        let Some(frame) = self.scattered() else {
            return Parsed::Malformed;
        };
        // SAFETY: the context is the one that the kernel handed to the program.
        let buffer = unsafe { &*self };
        frame.copy_beginning::<ETHERNET_BYTES, { COPIED - ETHERNET_BYTES }>();
        frame.set_ethertype(buffer.protocol as u16);
        let mut merging = Merging {
            packets: buffer.gso_segs,
            payload_bytes: buffer.gso_size,
        };
        // The kernel may have merged frames that a driver had merged before.
        let longest = match merging.payload_bytes {
            0 => frame.length(),
            each => each,
        };
        if longest > USUAL_BYTES {
            cold_path();
            merging = estimate_merging(self.cast(), buffer.ifindex, longest).unwrap_or(merging);
        }
        frame.parse(merging, packet)
    }

    #[inline(always)]
    fn scattered(self) -> Option<ScatteredFrame<Self>> {
        let shift = weir_network_offset(self).wrapping_sub(ETHERNET_BYTES as u32);
        // SAFETY: the context is the one that the kernel handed to the program.
        let buffer = unsafe { &*self };
        let length = buffer.len.wrapping_sub(shift);
        ScatteredFrame::new(self, length, shift, buffer.vlan_present)
    }

    #[inline(always)]
    unsafe fn load_bytes(self, offset: u32, to: *mut u8, bytes: u32) -> bool {
        // SAFETY: the context is the packet's, and the caller promises the room.
        unsafe { bpf_skb_load_bytes(self.cast(), offset, to.cast(), bytes) == 0 }
    }
}

/// Returns true if the packet has passed an IPsec state of this host. No sender can set that state.
#[inline(always)]
fn is_decrypted(context: *mut __sk_buff) -> bool {
    let mut state = MaybeUninit::<bpf_xfrm_state>::uninit();
    // SAFETY: the loader replaces the call by one of `bpf_skb_get_xfrm_state`, which fills the state.
    unsafe {
        let read: unsafe extern "C" fn(*mut __sk_buff, u32, *mut bpf_xfrm_state, u32, u64) -> i64 =
            core::mem::transmute(weir_abi::maps::READ_IPSEC_STATE as usize);
        read(
            context,
            0,
            state.as_mut_ptr(),
            size_of_val(&state) as u32,
            0,
        ) == 0
    }
}

/// Returns the number of bytes before the network header. The context lacks it, and the content of a packet must not
/// decide it. But a read relative to that header succeeds exactly up to the end of the linear part, so a binary search
/// finds it. It is a [global function](crate::environment::global).
#[unsafe(no_mangle)]
#[inline(never)]
extern "C" fn weir_network_offset(context: *mut __sk_buff) -> u32 {
    let [data, data_end] = linear_part(context);
    let linear = data_end - data;
    if has_ethernet_length(context, linear) {
        return ETHERNET_BYTES as u32;
    }
    cold_path();
    let mut offset = 0;
    let is_usual = network_begins_by(context, linear, (1 << USUAL_OFFSET_BITS) - 1);
    for bit in (0..if is_usual {
        USUAL_OFFSET_BITS
    } else {
        OFFSET_BITS
    })
        .rev()
    {
        let next = offset + (1 << bit);
        if !network_begins_by(context, linear, next - 1) {
            offset = next;
        }
    }
    offset
}

/// Returns true if the network header begins after exactly as many bytes as an Ethernet header has.
#[inline(always)]
fn has_ethernet_length(context: *mut __sk_buff, linear: usize) -> bool {
    let bytes = ETHERNET_BYTES as u32;
    network_begins_by(context, linear, bytes) && !network_begins_by(context, linear, bytes - 1)
}

/// Returns true if at most `offset` bytes come before the network header, in a linear part of this length.
#[inline(always)]
fn network_begins_by(context: *mut __sk_buff, linear: usize, offset: u32) -> bool {
    let Some(last) = (linear as u32).checked_sub(offset + 1) else {
        return true;
    };
    load_from_network::<1>(context, last).is_some()
}

/// Reads bytes at an offset from the network header, within the linear part.
#[inline(always)]
pub(crate) fn load_from_network<const N: usize>(
    context: *mut __sk_buff,
    offset: u32,
) -> Option<[u8; N]> {
    let mut bytes = MaybeUninit::<[u8; N]>::uninit();
    let to = bytes.as_mut_ptr().cast();
    // SAFETY: the context is the packet's, and the buffer has room for as many.
    let result = unsafe {
        bpf_skb_load_bytes_relative(context.cast(), offset, to, N as u32, BPF_HDR_START_NET)
    };
    // SAFETY: the call fills the buffer, also if it fails.
    (result == 0).then(|| unsafe { bytes.assume_init() })
}

/// Returns the start and the end of the bytes that can be read directly.
#[inline(always)]
fn linear_part(context: *mut __sk_buff) -> [usize; 2] {
    // SAFETY: the context is the one that the kernel handed to the program. The verifier needs one read of each
    // pointer, which the compiler must not repeat.
    unsafe {
        [&raw const (*context).data, &raw const (*context).data_end]
            .map(|field| field.read_volatile() as usize)
    }
}
