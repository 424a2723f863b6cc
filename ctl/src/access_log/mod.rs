//! The gates' access log, and the requests in it that a requests file would have limited.

mod counter;
mod entry;
mod replay;

pub(crate) use entry::Entries;
pub(crate) use replay::{Outcome, Replay};
