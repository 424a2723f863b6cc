//! Buckets in memory, and reference models. Tests of other crates use them too.
#![allow(missing_docs, unreachable_pub, clippy::unwrap_used)]

pub mod keys;
pub mod limit;
pub mod random;
pub mod table;

/// Start time of the tests, in nanoseconds of the boot clock.
pub const START: u64 = 1 << 40;
