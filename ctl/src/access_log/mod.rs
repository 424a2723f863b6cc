//! The gates' access log, and the requests in it that a requests file would have limited.

mod counter;
mod entry;
mod replay;
mod tally;

pub(crate) use entry::open;
pub(crate) use replay::{Outcome, Replay};
pub(crate) use tally::tally;
