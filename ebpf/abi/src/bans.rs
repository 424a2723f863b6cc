//! Bans. They are outside the two sides of the policy, and change one entry at a time.

use crate::Plain;

/// One of the maps of bans. Its value is its bit in [`Switches::ban_maps`](crate::Switches::ban_maps).
#[repr(u32)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BanMap {
    /// [`crate::maps::BANNED_CLIENTS`].
    Clients = 1,
    /// [`crate::maps::BANNED_PREFIXES4`].
    Prefixes4 = 2,
    /// [`crate::maps::BANNED_PREFIXES6`].
    Prefixes6 = 4,
}

/// The first eight bytes of an address, in memory order. For IPv4 the second word is zero.
pub type BannedBits = [u32; 2];

/// An IPv4 address or an IPv6 /64, as the key of [`crate::maps::BANNED_CLIENTS`].
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct BannedClient {
    /// The address.
    pub bits: BannedBits,
    /// 4 or 6.
    pub family: u32,
}

// SAFETY: u32 throughout.
unsafe impl Plain for BannedClient {}

/// The ends of a prefix's drops, in nanoseconds of the boot clock; 0 for none.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Ban {
    /// The end that packets check. A trie returns only its longest match, which may end before a wider
    /// prefix does, so there this is the latest end of all prefixes that cover the entry.
    pub end_ns: u64,
    /// The end of the prefix's own ban, which a restarted daemon reads.
    pub own_end_ns: u64,
    /// The end of its drops for a request limit with `drop_for`.
    pub offence_end_ns: u64,
}

// SAFETY: u64 throughout.
unsafe impl Plain for Ban {}

const _: () = {
    assert!(size_of::<BannedClient>() == 12);
    assert!(size_of::<Ban>() == 24);
};
