//! `weir key`.

mod commands;
mod import;
mod secret;
mod store;

pub(super) use commands::{mismatches, run};
pub(super) use secret::is_generated;
