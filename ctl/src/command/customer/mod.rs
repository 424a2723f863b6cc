//! `weir customer`.

mod commands;
mod import;
mod store;
mod text;

pub(super) use self::{commands::run, store::keep_effective};
