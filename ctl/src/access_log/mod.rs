//! The gates' access log, and the requests in it that a requests file would have limited.

mod counter;
mod entry;
mod gap;
mod limit;
mod outcome;
mod replay;
mod request;
mod tally;

pub(crate) use entry::open;
pub(crate) use outcome::Outcome;
pub(crate) use replay::Replay;
pub(crate) use tally::tally;
