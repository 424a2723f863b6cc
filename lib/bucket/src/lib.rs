//! Token buckets that CPUs share, as pure functions.
//!
//! - An aggregate limit has a [`LimitSlot`]: a bucket whose budget grows with the entitlement
//!   clock of its [`Grant`]. [`install`] changes the grant.
//! - The keys of a keyed limit have buckets in a [`KeyTable`].
//! - The known sources of a limit have an [`Allowance`] in a [`KnownLine`].
//!
//! The crate is compiled for the host and for BPF. It depends on nothing, performs no I/O and
//! reads no clock: shared words come in through [`Memory`], and time is an argument.
#![no_std]

mod clock;
mod grant;
mod install;
mod key_table;
mod known_table;
mod level;
mod memory;
mod reserve;

pub use clock::{Entitlement, advance, entitlement_at, multiplier};
pub use grant::{Grant, LimitSlot};
pub use install::{InstallRequest, InstallStatus, Operation, install};
pub use key_table::{
    KeyAnswer, KeyCharge, KeyLine, KeySlots, KeyTable, KeyVerdict, check_key, check_usual_key,
    cost_ns, key_seed, mix, sweep,
};
#[cfg(not(target_arch = "bpf"))]
pub use known_table::KnownTable;
pub use known_table::{
    Allowance, KnownEntry, KnownLine, KnownLineRef, KnownPlace, MAX_REPORTS_PER_SECOND,
    PACKET_BITS_OF_BIT_LIMITS, above_headroom, headroom, known_hash, may_report,
};
pub use level::{charge, level_at, shortfall};
#[cfg(not(target_arch = "bpf"))]
pub use memory::SharedMemory;
pub use memory::{LimitRef, Memory, Refusal};
pub use reserve::reserve;
