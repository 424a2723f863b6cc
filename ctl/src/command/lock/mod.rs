//! `weir lock`, `weir locks` and `weir unlock`.

mod drain;
mod list;
mod run;
mod session;
mod unlock;

pub(super) use list::list;
pub(super) use run::run;
pub(super) use unlock::unlock;
