//! The layouts of maps and requests, shared by the kernel programs and the daemon.
//!
//! All types are `repr(C)` without padding, so that both compilers agree on every byte. Sizes and
//! offsets are asserted at compile time. Pinned maps outlive the daemon, and a new version takes
//! over from them. So a change of a layout, of a fixed map size, or of the meaning of a field
//! requires a new [`LAYOUT_VERSION`].
//!
//! Some parts must stay the same in every layout, so that the take-over works:
//!
//! - requests, while [`REQUEST_VERSION`] is the same;
//! - the meaning of [`maps::SIDE`];
//! - the seed and the lines of [`maps::KEYS`] (a table with other lines gets another name);
//! - the entries of [`maps::HOT`] (likewise);
//! - the maps in [`maps::SHARED`], which both layouts share (likewise);
//! - counters, to which words may only be added at the end.
#![no_std]

mod bans;
mod connections;
mod counters;
mod events;
mod index;
mod install;
mod keys;
mod management;
pub mod maps;
mod policy;
mod split;
mod switches;

pub use bans::{Ban, BanMap, BannedBits, BannedClient};
pub use connections::{Connection, ConnectionKey};
pub use counters::{CounterKey, LimitCounters, Reason, Tally, TokenTally, Totals};
pub use events::{Candidate, Event};
pub use index::{Index, Marks, TUNNEL_PORTS};
pub use install::{InstallHeader, SweepRequest};
pub use keys::HotKey;
pub use management::ManagementSource;
pub use policy::{
    Cost, IcmpTypes, OnExpiry, PolicyRecord, PortRange, Prepayment, Protocol, Rule, Service,
};
pub use split::{ArmSet, GroupCounters, SampledUnit, Slots, Split};
pub use switches::Switches;
pub use weir_bucket::{
    Grant, InstallRequest, InstallStatus, KeyLine, KnownLine, LimitSlot, Operation,
};

/// The version of the map layouts. It is part of the path under which maps are pinned.
pub const LAYOUT_VERSION: u32 = if cfg!(feature = "other-layout") {
    1_000_000
} else {
    9
};

/// The version of the requests to kernel programs. A daemon asks the program of another layout for
/// its buckets, so this changes far less often than layouts do.
pub const REQUEST_VERSION: u32 = 1;

/// A value that may be copied between kernel and user space as bytes.
///
/// # Safety
///
/// The type is `repr(C)` or a primitive, has no padding and no pointers, and every bit pattern is
/// a value of it.
pub unsafe trait Plain: Copy + 'static {}

// SAFETY: a primitive integer.
unsafe impl Plain for u32 {}
// SAFETY: a primitive integer.
unsafe impl Plain for u64 {}
// SAFETY: primitive integers without padding.
unsafe impl Plain for [u32; 2] {}
// SAFETY: eight u64.
unsafe impl Plain for Grant {}
// SAFETY: u64 throughout, in whole cache lines.
unsafe impl Plain for LimitSlot {}
// SAFETY: u64 throughout, eight on 64 bytes.
unsafe impl Plain for KeyLine {}
// SAFETY: u64 throughout, eight on 64 bytes.
unsafe impl Plain for KnownLine {}
// SAFETY: integers that fill the size.
unsafe impl Plain for InstallRequest {}

/// Returns the bytes of a value, in memory order.
#[must_use]
pub fn bytes_of<T: Plain>(value: &T) -> &[u8] {
    // SAFETY: `Plain` has no padding, so each byte is initialised, and the borrow keeps it alive.
    unsafe { core::slice::from_raw_parts(core::ptr::from_ref(value).cast(), size_of::<T>()) }
}

/// Reads a value from bytes of any alignment; `None` if there are too few.
#[must_use]
pub fn from_bytes<T: Plain>(bytes: &[u8]) -> Option<T> {
    let source = bytes.get(..size_of::<T>())?;
    // SAFETY: as many bytes as `T` has are readable, and any bytes are a `T`.
    Some(unsafe { source.as_ptr().cast::<T>().read_unaligned() })
}
