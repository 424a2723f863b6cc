//! Events for sampled packets, and for sources that may become known.

use crate::{Plain, maps};

/// A sampled packet and its verdict. It represents the packets since the previous event.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Event {
    /// `CLOCK_BOOTTIME`, in nanoseconds.
    pub at_ns: u64,
    /// Excess over the limit in `slot`: units for a leased bucket, nanoseconds for that of a key. 0
    /// if the packet is within all limits.
    pub over: u64,
    /// The source address. IPv4 uses the first four bytes; the others are zero.
    pub source: [u32; 4],
    /// The destination address, in the same form.
    pub destination: [u32; 4],
    /// Number of frames that this event represents, itself included: all to which limits applied
    /// on this CPU since the previous event.
    pub weight: u32,
    /// The slot of the deciding limit. If the packet passed, that of a limit in `would_drop`, or else of the first
    /// limit that applied.
    pub slot: u32,
    /// Length of the frame in bytes; for a merged one, of all its packets.
    pub bytes: u32,
    /// Number of packets that were merged into the frame; 1 for any other.
    pub packets: u32,
    /// A bit for each entry of `slots` whose limit let the packet pass only because it is in shadow mode.
    pub would_drop: u32,
    /// A [`crate::Reason`].
    pub reason: u8,
    /// 4 or 6.
    pub family: u8,
    /// The IANA protocol number.
    pub protocol: u8,
    /// Number of used entries in `slots`.
    pub count: u8,
    /// The slots of all limits that applied.
    pub slots: [u32; maps::RULES_PER_SERVICE],
    /// Destination port of TCP and UDP; 0 otherwise.
    pub port: u16,
    /// Non-zero if the leased bucket of a hot key refused the packet. `slot` is then that of the
    /// keyed limit.
    pub hot: u16,
    /// The side of the policy.
    pub side: u32,
}

// SAFETY: integers that fill the size.
unsafe impl Plain for Event {}

/// An unprotected source that has sent several packets to a limit under pressure.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Candidate {
    /// The IPv4 address, or the upper half of the IPv6 address, as a number.
    pub bits: u64,
    /// The slot of the limit.
    pub slot: u32,
    /// 4 or 6.
    pub family: u32,
}

// SAFETY: integers that fill the size.
unsafe impl Plain for Candidate {}

const _: () = assert!(size_of::<Candidate>() == 16);
const _: () = assert!(size_of::<Event>() == 80 + 4 * maps::RULES_PER_SERVICE);
