//! Hot keys.

use crate::Plain;

/// A hot key, which has a leased bucket of its own, as the key of [`crate::maps::HOT`].
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct HotKey {
    /// The slot of the keyed limit.
    pub slot: u32,
    /// 4 or 6.
    pub family: u32,
    /// The key's prefix, in memory order. IPv4 uses the first word; the others are zero.
    pub source: [u32; 4],
}

// SAFETY: u32 throughout.
unsafe impl Plain for HotKey {}

const _: () = assert!(size_of::<HotKey>() == 24);
