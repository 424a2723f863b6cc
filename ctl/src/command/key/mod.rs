//! `weir key`.

mod commands;
mod secret;
mod store;

pub(super) use commands::run;
