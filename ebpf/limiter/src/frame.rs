//! Access to the bytes of a frame.

/// The bytes of a frame, starting with the Ethernet header.
pub trait Frame {
    /// Returns the length of the whole frame in bytes, without check sequence.
    fn length(&self) -> u32;

    /// Returns the number of VLAN tags that the kernel has removed. They are part of the length, and cannot be read.
    #[inline(always)]
    fn removed_tags(&self) -> usize {
        0
    }

    /// Returns true if the frame may have bytes before `end` that cannot be read.
    #[inline(always)]
    fn hides_bytes_before(&self, _end: usize) -> bool {
        false
    }

    /// Returns true if the payload at this offset begins like a QUIC Initial packet.
    #[inline(always)]
    fn is_quic_initial_at(&self, offset: usize) -> bool
    where
        Self: Sized,
    {
        is_quic_initial(self, offset)
    }

    /// Returns two bytes in network order; `None` beyond the end.
    fn half(&self, offset: usize) -> Option<u16>;

    /// Returns four bytes in memory order.
    fn word(&self, offset: usize) -> Option<u32>;

    /// Returns the same frame if it has at least this many bytes. Reads within them need no further check.
    fn with_at_least(&self, bytes: usize) -> Option<Self>
    where
        Self: Sized;

    /// Returns the frame without `bytes` bytes after the MAC addresses, so that offsets are lower.
    #[must_use]
    fn without(&self, bytes: usize) -> Self
    where
        Self: Sized;
}

/// A frame in one piece of memory.
impl Frame for &[u8] {
    fn length(&self) -> u32 {
        self.len() as u32
    }

    fn half(&self, offset: usize) -> Option<u16> {
        let bytes = self.get(offset..)?.first_chunk()?;
        Some(u16::from_be_bytes(*bytes))
    }

    fn word(&self, offset: usize) -> Option<u32> {
        let bytes = self.get(offset..)?.first_chunk()?;
        Some(u32::from_ne_bytes(*bytes))
    }

    fn with_at_least(&self, bytes: usize) -> Option<Self> {
        (self.len() >= bytes).then_some(self)
    }

    fn without(&self, bytes: usize) -> Self {
        self.get(bytes..).unwrap_or_default()
    }
}

/// Returns true if a payload begins like a QUIC Initial packet, version 1 or 2: the two highest
/// bits of the long header, the type, then the version.
#[inline(always)]
pub(crate) fn is_quic_initial(frame: &impl Frame, offset: usize) -> bool {
    const INITIAL_V1: u16 = 0xc000;
    const INITIAL_V2: u16 = 0xd06b;
    // The lower bits of the first byte are protected. The last byte of the version is the first one
    // of the third half.
    let Some(first) = frame.half(offset) else {
        return false;
    };
    let (second, last) = match first & 0xf0ff {
        INITIAL_V1 => (0, 0x01),
        INITIAL_V2 => (0x3343, 0xcf),
        _ => return false,
    };
    if frame.half(offset + 2) != Some(second) {
        return false;
    }
    match frame.half(offset + 4) {
        Some(third) => third >> 8 == last,
        None => false,
    }
}

/// Upper bound of offsets for the verifier, which does not accept 16 bits.
pub(crate) const MAX_OFFSET: u16 = 0x7fff;

/// Returns the same number after a round trip through memory, so that the verifier knows only that
/// it has 15 bits. Otherwise it would check each order of headers separately.
#[inline(always)]
pub(crate) fn through_memory(place: &mut u16, number: usize) -> usize {
    *place = number as u16;
    // SAFETY: a reference is valid, and what it refers to has just been written.
    usize::from(unsafe { core::ptr::read_volatile(place) } & MAX_OFFSET)
}
