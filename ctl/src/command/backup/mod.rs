//! `weir backup` and `weir restore`.

mod file;
mod restore;
mod take;

pub(super) use file::count_znodes;
pub(super) use restore::restore;
pub(super) use take::take;
