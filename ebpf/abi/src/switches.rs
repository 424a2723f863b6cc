//! Settings that change without a new policy.

use crate::Plain;

/// The value of [`crate::Index::switches`]. It is one word, which changes at once.
#[repr(C, align(8))]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Switches {
    /// The sampling interval, in packets to which limits apply; 0 for no events.
    pub sampling: u32,
    /// A bit for each [`BanMap`](crate::BanMap) that may have entries. Packets skip the others.
    /// [`Self::BANS_PASS_REPLIES`] is here too.
    pub ban_maps: u32,
}

impl Switches {
    /// The bit of `ban_maps` with which bans leave out the replies to this host's own connections.
    pub const BANS_PASS_REPLIES: u32 = 1 << 31;
}

// SAFETY: u32 throughout.
unsafe impl Plain for Switches {}

const _: () = assert!(size_of::<Switches>() == 8);
