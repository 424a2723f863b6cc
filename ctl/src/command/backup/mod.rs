//! `weir backup` and `weir restore`.

mod file;
mod restore;
mod take;

pub(super) use restore::restore;
pub(super) use take::take;
