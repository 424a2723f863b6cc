//! `weir key`.

mod commands;
mod file;
mod secret;
mod store;

pub(super) use commands::run;
