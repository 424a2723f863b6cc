//! The state of a limit in the kernel: its grant and its bucket.

/// A segment of a limit's entitlement clock with a constant rate, and the floor that follows it.
///
/// Before `expires_ns` the clock's position is `v0 + (now − t0)·rate`, and the bucket holds at most
/// `burst`. Afterwards the floor's rate and burst apply. Positions wrap, so only their difference
/// is compared. Times are `CLOCK_BOOTTIME`.
#[repr(C, align(8))]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Grant {
    /// Start of the segment, in nanoseconds.
    pub t0_ns: u64,
    /// The position at `t0_ns`, in units.
    pub v0: u64,
    /// End of the grant in nanoseconds; `u64::MAX` for never.
    pub expires_ns: u64,
    /// The rate in units per nanosecond, times 2^32.
    pub rate_multiplier: u64,
    /// The burst in units, at most 2^60.
    pub burst: u64,
    /// The floor's rate in units per nanosecond, times 2^32.
    pub floor_multiplier: u64,
    /// The floor's burst in units, at most 2^60.
    pub floor_burst: u64,
    /// The burst at `t0_ns`, in units. A segment that begins after its own end starts with it.
    pub carried_burst: u64,
}

/// The state of one limit: identity, grant and spent budget.
///
/// `sequence` is a latch: its lowest bit selects the active one of the two `grants`. The installer
/// writes the other one and then increments the sequence. A reader copies the active grant and then
/// checks that the sequence has not changed. A plain sequence lock (odd while writing) would not
/// work: an XDP program that interrupts the installer on its own CPU would see an odd number for
/// ever.
///
/// Only the `install` program writes here, except for `level`, which packets increase, and
/// `max_reserve`, which a packet sets once. `level` has a cache line of its own.
#[repr(C, align(64))]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LimitSlot {
    /// The latch.
    pub sequence: u64,
    /// The limit that owns the slot; 0 if it was never used.
    pub limit: u64,
    /// The limit's revision.
    pub revision: u64,
    /// Upper bound of the reserve for prepaid tokens, in units; 0 until a CPU charges tokens in
    /// advance. Then it stays as long as the limit owns the slot. A program that does not
    /// clear it for the next owner must have another layout.
    pub max_reserve: u64,
    /// Zero.
    pub reserved: [u64; 4],
    /// Only in the other layout.
    #[cfg(feature = "other-layout")]
    pub other: [u64; 8],
    /// Two copies. `sequence & 1` is the index of the active one.
    pub grants: [Grant; 2],
    /// The position up to which the budget is spent: C in the design. Alone on its cache line.
    pub level: u64,
    /// Zero.
    pub reserved_behind_level: [u64; 7],
}

/// Number of additional cache lines in the other layout.
const OTHER_LINES: usize = cfg!(feature = "other-layout") as usize;
/// Size of a cache line in bytes.
const CACHE_LINE: usize = 64;

const _: () = {
    assert!(size_of::<Grant>() == CACHE_LINE);
    assert!(size_of::<LimitSlot>() == (4 + OTHER_LINES) * CACHE_LINE);
    assert!(core::mem::offset_of!(LimitSlot, grants) == (1 + OTHER_LINES) * CACHE_LINE);
    assert!(core::mem::offset_of!(LimitSlot, level) == (3 + OTHER_LINES) * CACHE_LINE);
};
