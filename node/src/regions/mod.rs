//! A fleet as a region of a world.
//!
//! The rest of the daemon uses some of these modules, and is used by others. So each counts by itself in the rule against
//! circles, and this file re-exports nothing.

pub(crate) mod backup;
pub(crate) mod bans;
pub(crate) mod editions;
pub(crate) mod portions;
pub(crate) mod replication;
pub(crate) mod serve;
pub mod world;
