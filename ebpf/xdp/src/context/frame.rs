//! Access to a packet's bytes, including those in fragments.

use core::{
    hint::{black_box, cold_path},
    intrinsics::is_val_statically_known,
    ptr,
};

use weir_limiter::{Frame, Merging, Packet, Parsed, parse};

use super::Context;
pub(crate) use crate::maps::COPIED;
use crate::maps::{self, BEGINNING_BYTES};

pub(crate) const ETHERNET_BYTES: usize = 14;
/// The offset of the EtherType.
pub(crate) const ETHERTYPE: usize = 12;
const VLAN_BYTES: u32 = 4;

/// The linear part of a packet, which usually contains the headers, and the total length.
#[derive(Clone, Copy)]
pub(crate) struct LinearFrame {
    data: usize,
    data_end: usize,
    /// Number of bytes that are known to exist. The compiler keeps track of it.
    checked: usize,
    /// The length without removed tags.
    length: u32,
    removed_tags: u32,
    is_whole: bool,
}

impl LinearFrame {
    /// Creates a frame that is in one piece.
    #[inline(always)]
    pub(crate) const fn whole(data: usize, data_end: usize) -> Self {
        Self {
            is_whole: true,
            ..Self::part(data, data_end, (data_end - data) as u32, 0)
        }
    }

    /// Creates a frame whose other bytes may be elsewhere.
    #[inline(always)]
    pub(crate) const fn part(data: usize, data_end: usize, length: u32, removed_tags: u32) -> Self {
        Self {
            data,
            data_end,
            checked: 0,
            length,
            removed_tags,
            is_whole: false,
        }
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
}

impl Frame for LinearFrame {
    #[inline(always)]
    fn length(&self) -> u32 {
        self.length + self.removed_tags * VLAN_BYTES
    }

    #[inline(always)]
    fn removed_tags(&self) -> usize {
        self.removed_tags as usize
    }

    #[inline(always)]
    fn hides_bytes_before(&self, end: usize) -> bool {
        !self.is_whole && self.data + end > self.data_end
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
        (bytes <= self.checked || self.data + bytes <= self.data_end).then_some(Self {
            checked: bytes,
            ..*self
        })
    }

    #[inline(always)]
    fn without(&self, bytes: usize) -> Self {
        let data = self.data + bytes;
        Self {
            // SAFETY: a reference is valid. The verifier needs one pointer that all reads start from.
            data: unsafe { ptr::read_volatile(&raw const data) },
            checked: 0,
            ..*self
        }
    }
}

/// A frame whose beginning is read from a copy, and whose other bytes are read through the kernel.
#[derive(Clone, Copy)]
pub(crate) struct ScatteredFrame<C> {
    context: C,
    /// The length without removed tags.
    length: u32,
    /// The kernel's offset of a byte minus its offset in the frame, in wrapping arithmetic.
    shift: u32,
    removed_tags: u32,
    /// Number of bytes to skip before each offset.
    without: usize,
    /// This CPU's own buffer. Nothing interrupts one of Weir's ingress programs with another.
    beginning: *mut [u8; BEGINNING_BYTES],
}

impl<C: Context> ScatteredFrame<C> {
    #[inline(always)]
    pub(crate) fn new(context: C, length: u32, shift: u32, removed_tags: u32) -> Option<Self> {
        Some(Self {
            context,
            length,
            shift,
            removed_tags,
            without: 0,
            beginning: maps::BEGINNING.get_ptr_mut(0)?,
        })
    }

    /// Copies up to `MOST` bytes from the offset `FIRST` on, which together fill the buffer.
    #[inline(always)]
    pub(crate) fn copy_beginning<const FIRST: usize, const MOST: usize>(&self) {
        const { assert!(FIRST + MOST == COPIED) };
        // At least one byte, as the verifier demands. The kernel refuses to copy it from a frame that ends before it,
        // and no read gets there.
        let bytes = self.length.wrapping_sub(FIRST as u32 + 1);
        let bytes = black_box(u64::from(bytes)).min(MOST as u64 - 1) as u32 + 1;
        let offset = self.shift.wrapping_add(FIRST as u32);
        // SAFETY: the buffer has room for as many bytes.
        unsafe {
            let to = self.beginning.cast::<u8>().add(FIRST);
            self.context.load_bytes(offset, to, bytes);
        }
    }

    /// Writes the EtherType into the copy, in network order.
    #[inline(always)]
    pub(crate) fn set_ethertype(&self, ethertype: u16) {
        // SAFETY: the buffer is longer than an Ethernet header, and aligned.
        unsafe {
            self.beginning
                .byte_add(ETHERTYPE)
                .cast::<u16>()
                .write(ethertype)
        };
    }

    /// Parses the frame after its beginning was copied. `payload_bytes` of `merging` is 0 unless it is merged.
    #[inline(always)]
    pub(crate) fn parse(&self, merging: Merging, packet: &mut Packet) -> Parsed {
        let parsed = parse(self, packet);
        if merging.payload_bytes != 0 {
            cold_path();
            black_box(ptr::from_mut(packet));
            self.context.unmerge(merging.packets, merging.payload_bytes);
        }
        parsed
    }

    #[inline(always)]
    fn value<const N: usize>(&self, offset: usize) -> Option<[u8; N]> {
        let offset = self.without + offset;
        if offset + N > self.length as usize {
            return None;
        }
        if offset + N <= COPIED {
            // SAFETY: a reference is valid. The verifier needs to see the bound at each read.
            let index = unsafe { ptr::read_volatile(&raw const offset) } % COPIED;
            // SAFETY: there is room for a value behind each index.
            return Some(unsafe { *self.beginning.byte_add(index).cast::<[u8; N]>() });
        }
        let mut bytes = [0; N];
        let offset = self.shift.wrapping_add(offset as u32);
        // SAFETY: `bytes` has room for as many.
        unsafe {
            self.context
                .load_bytes(offset, bytes.as_mut_ptr(), N as u32)
        }
        .then_some(bytes)
    }
}

impl<C: Context> Frame for ScatteredFrame<C> {
    #[inline(always)]
    fn length(&self) -> u32 {
        self.length + self.removed_tags * VLAN_BYTES
    }

    #[inline(always)]
    fn removed_tags(&self) -> usize {
        self.removed_tags as usize
    }

    /// Calls a global function, since the verifier follows each turn of the loop over merged datagrams.
    #[inline(always)]
    fn is_quic_initial_at(&self, offset: usize) -> bool {
        let offset = self.shift.wrapping_add((self.without + offset) as u32);
        self.context.has_quic_initial(offset) != 0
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
        (self.without + bytes <= self.length as usize).then_some(*self)
    }

    #[inline(always)]
    fn without(&self, bytes: usize) -> Self {
        Self {
            without: bytes,
            ..*self
        }
    }
}
