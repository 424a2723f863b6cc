//! Bans. They are outside the two sides of the policy, and change one entry at a time.

use core::ops::Range;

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

impl BannedClient {
    /// Returns the number of its bit in [`crate::maps::BAN_FILTER`], by multiplicative hashing (Knuth, The Art of
    /// Computer Programming 3, 6.4). A sender who chooses a set bit only costs the lookup that the filter saves.
    #[inline(always)]
    #[must_use]
    pub const fn filter_bit(&self) -> u32 {
        const GOLDEN: u64 = 0x9e37_79b9_7f4a_7c15;
        let word = (self.bits[1] as u64) << u32::BITS | self.bits[0] as u64;
        let bits = (crate::maps::BAN_FILTER_WORDS as u32 * u64::BITS).ilog2();
        (word.wrapping_mul(GOLDEN) >> (u64::BITS - bits)) as u32
    }
}

// SAFETY: u32 throughout.
unsafe impl Plain for BannedClient {}

/// The ends of a prefix's drops, in nanoseconds of the boot clock; 0 for none.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Ban {
    /// The end that packets check. A trie returns only its longest match, which may end before a wider
    /// prefix does, so there this is the latest end of all prefixes that cover the entry. For a client it is
    /// the end of a ban by `ban_for`, if it is later than both others.
    pub end_ns: u64,
    /// The end of the prefix's own ban, which a restarted daemon reads.
    pub own_end_ns: u64,
    /// For a client, the end of its drops for a request limit with `drop_for`. Wider prefixes have no such
    /// drops, so in a trie this is the end of the prefix's ban by `ban_for`.
    pub offence_end_ns: u64,
}

impl Ban {
    /// The lengths of the IPv4 prefixes in a trie that can have an [own end](Self::own_end_ns).
    pub const OWN_LENGTHS_V4: Range<u32> = 16..32;
    /// The same for IPv6.
    pub const OWN_LENGTHS_V6: Range<u32> = 32..64;
}

// SAFETY: u64 throughout.
unsafe impl Plain for Ban {}

const _: () = {
    assert!(size_of::<BannedClient>() == 12);
    assert!(size_of::<Ban>() == 24);
};
