//! The regions file, and the checks of worldwide limits against its portions.
//!
//! `shortfall` finds the request limits that are too small to divide. `in_world` reports them for a node, which has
//! the places of a record, and `offline` for `weir check`, with their lines.

mod address;
mod file;
mod in_world;
mod offline;
mod shortfall;

pub use file::check;
pub use in_world::{Fit, fit, warn_of_small_overrides};
pub use offline::{packet_problems, request_problems};
