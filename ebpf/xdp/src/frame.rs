//! Access to a packet's bytes, including those in fragments.

use core::{hint::cold_path, intrinsics::is_val_statically_known};

use aya_ebpf::{
    bindings::xdp_md,
    helpers::generated::{bpf_check_mtu, bpf_xdp_get_buff_len, bpf_xdp_load_bytes},
    programs::XdpContext,
};
use weir_limiter::{Frame, Packet, Parsed, parse};

use crate::maps::{self, BEGINNING_BYTES, COPIED};

/// The linear part of a packet, which usually contains the headers, and the total length.
pub(crate) struct XdpFrame {
    context: *mut xdp_md,
    data: usize,
    data_end: usize,
    /// Number of bytes that are known to exist. The compiler keeps track of it.
    checked: usize,
    length: u32,
    packets: u32,
}

/// An Ethernet header, and two VLAN tags.
const LINK_BYTES: u32 = 14 + 8;
/// Maximum length of a regular frame on most links. Only longer frames are checked for merging.
const USUAL_BYTES: u32 = 1_500 + LINK_BYTES;
/// Headers of Ethernet, IPv4 and TCP with time stamps.
const HEADER_BYTES: u32 = 66;
/// The smallest MTU that a host must support (RFC 791).
const LEAST_MTU: u32 = 576;

/// Returns the number of packets that were merged to a long frame, from the interface's MTU.
#[inline(always)]
fn merged(context: &XdpContext, length: u32) -> u32 {
    let mut mtu = 0_u32;
    // SAFETY: the context is the one that the kernel handed to the program, and the number is ours.
    let known = unsafe { bpf_check_mtu(context.ctx.cast(), 0, &raw mut mtu, 0, 0) };
    if known < 0 || mtu < LEAST_MTU || length <= mtu + LINK_BYTES {
        return 1;
    }
    // The merged frame has one set of headers; each original packet had its own.
    let carried = mtu + 14 - HEADER_BYTES;
    1 + (length - HEADER_BYTES - 1) / carried
}

/// Returns true if a part of the packet may be in fragments. The kernel's record of the packet says
/// so without a call, if the loader has found it.
#[inline(always)]
fn may_have_fragments(context: &XdpContext) -> bool {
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
        *cast(context.ctx).add(offset).cast::<u32>() & HAS_FRAGMENTS != 0
    }
}

impl XdpFrame {
    #[inline(always)]
    pub(crate) fn new(context: &XdpContext) -> Self {
        let length = if may_have_fragments(context) {
            // SAFETY: the context is the one that the kernel handed to the program.
            (unsafe { bpf_xdp_get_buff_len(context.ctx) }) as u32
        } else {
            (context.data_end() - context.data()) as u32
        };
        Self {
            context: context.ctx,
            data: context.data(),
            data_end: context.data_end(),
            checked: 0,
            length,
            packets: if length > USUAL_BYTES {
                cold_path();
                merged(context, length)
            } else {
                1
            },
        }
    }

    /// Returns the frame if it is in one piece, and too short to be a merged one.
    #[inline(always)]
    pub(crate) fn regular(context: &XdpContext) -> Option<Self> {
        if may_have_fragments(context) {
            cold_path();
            // SAFETY: the context is the one that the kernel handed to the program.
            let whole = unsafe { bpf_xdp_get_buff_len(context.ctx) };
            if whole as usize != context.data_end() - context.data() {
                return None;
            }
        }
        // SAFETY: the same context. The verifier needs one read of each pointer, which the compiler must not repeat.
        let [data, data_end] = unsafe {
            [
                &raw const (*context.ctx).data,
                &raw const (*context.ctx).data_end,
            ]
            .map(|field| field.read_volatile() as usize)
        };
        let length = data_end - data;
        let is_regular = length <= USUAL_BYTES as usize;
        is_regular.then_some(Self {
            context: context.ctx,
            data,
            data_end,
            checked: 0,
            length: length as u32,
            packets: 1,
        })
    }

    /// Returns the value at `offset`, if it ends before the end of the data. The verifier requires
    /// this form of comparison.
    #[inline(always)]
    fn value<T: Copy>(&self, offset: usize) -> Option<T> {
        let start = self.data + offset;
        let is_checked = is_val_statically_known(offset) && offset + size_of::<T>() <= self.checked;
        if !is_checked && start + size_of::<T>() > self.data_end {
            return None;
        }
        // SAFETY: the bytes lie within the packet. The kernel checks alignment where the machine
        // cares; a read by bytes, as `read_unaligned` compiles to, would be four times the work.
        Some(unsafe { *(start as *const T) })
    }

    /// Parses the headers. Some drivers put all bytes of a large frame, or of all frames, into
    /// fragments. Then the headers are copied.
    #[inline(always)]
    pub(crate) fn headers(&self, packet: &mut Packet) -> Parsed {
        if self.data_end - self.data >= self.length as usize {
            return parse(self, packet);
        }
        cold_path();
        read_scattered(self.context, [self.length, self.packets], packet)
    }
}

impl Frame for XdpFrame {
    #[inline(always)]
    fn length(&self) -> u32 {
        self.length
    }

    #[inline(always)]
    fn packets(&self) -> u32 {
        self.packets
    }

    #[inline(always)]
    fn half(&self, offset: usize) -> Option<u16> {
        self.value(offset).map(u16::from_be)
    }

    #[inline(always)]
    fn word(&self, offset: usize) -> Option<u32> {
        self.value(offset)
    }

    #[inline(always)]
    fn with_at_least(&self, bytes: usize) -> Option<Self> {
        (self.data + bytes <= self.data_end).then_some(Self {
            checked: bytes,
            ..*self
        })
    }

    #[inline(always)]
    fn without(&self, bytes: usize) -> Self {
        let data = self.data + bytes;
        Self {
            // SAFETY: a reference is valid. The verifier needs one pointer that all reads start from.
            data: unsafe { core::ptr::read_volatile(&raw const data) },
            checked: 0,
            ..*self
        }
    }
}

/// Parses a fragmented frame. A separate function in the kernel, since such frames are rare.
#[inline(never)]
fn read_scattered(
    context: *mut xdp_md,
    [length, packets]: [u32; 2],
    packet: &mut Packet,
) -> Parsed {
    let Some(beginning) = maps::BEGINNING.get_ptr_mut(0) else {
        return Parsed::Malformed;
    };
    // At least one byte, as the verifier demands. The kernel refuses to copy it from an empty
    // frame.
    let copied = length.wrapping_sub(1).min(COPIED as u32 - 1) + 1;
    // SAFETY: this CPU's own copy, which has room for as many bytes.
    let result = unsafe { bpf_xdp_load_bytes(context, 0, beginning.cast(), copied) };
    if result != 0 {
        return Parsed::Malformed;
    }
    let frame = ScatteredFrame {
        context,
        length,
        packets,
        without: 0,
        // SAFETY: nothing interrupts an XDP program with another.
        beginning: unsafe { &*beginning },
    };
    parse(&frame, packet)
}

/// A frame whose bytes are in several memory areas.
struct ScatteredFrame<'a> {
    context: *mut xdp_md,
    length: u32,
    packets: u32,
    /// Number of bytes to skip before each offset.
    without: usize,
    beginning: &'a [u8; BEGINNING_BYTES],
}

impl ScatteredFrame<'_> {
    #[inline(always)]
    fn value<const N: usize>(&self, offset: usize) -> Option<[u8; N]> {
        let offset = self.without + offset;
        if offset + N > self.length as usize {
            return None;
        }
        if offset + N <= COPIED {
            // SAFETY: a reference is valid. The verifier needs to see the bound at each read.
            let index = unsafe { core::ptr::read_volatile(&raw const offset) } % COPIED;
            // SAFETY: there is room for a value behind each index.
            return Some(unsafe { *self.beginning.as_ptr().add(index).cast::<[u8; N]>() });
        }
        let mut bytes = [0; N];
        // SAFETY: `bytes` has room for as many.
        let result = unsafe {
            bpf_xdp_load_bytes(
                self.context,
                offset as u32,
                bytes.as_mut_ptr().cast(),
                N as u32,
            )
        };
        (result == 0).then_some(bytes)
    }
}

impl Frame for ScatteredFrame<'_> {
    #[inline(always)]
    fn length(&self) -> u32 {
        self.length
    }

    #[inline(always)]
    fn packets(&self) -> u32 {
        self.packets
    }

    #[inline(always)]
    fn half(&self, offset: usize) -> Option<u16> {
        self.value(offset).map(u16::from_be_bytes)
    }

    #[inline(always)]
    fn word(&self, offset: usize) -> Option<u32> {
        self.value(offset).map(u32::from_ne_bytes)
    }

    #[inline(always)]
    fn with_at_least(&self, bytes: usize) -> Option<Self> {
        (self.without + bytes <= self.length as usize).then_some(Self { ..*self })
    }

    #[inline(always)]
    fn without(&self, bytes: usize) -> Self {
        Self {
            without: bytes,
            ..*self
        }
    }
}
