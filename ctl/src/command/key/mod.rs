//! `weir key`.

mod commands;
mod import;
mod secret;
mod state;
mod store;

pub(super) use commands::{mismatches, run};
pub(super) use secret::{could_be_key, is_generated};
