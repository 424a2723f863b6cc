//! `weir customer`.

mod commands;
mod store;
mod text;

pub(super) use commands::run;
