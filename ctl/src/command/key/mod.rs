//! `weir key`.

mod commands;
mod file;
mod store;

pub(super) use commands::run;
