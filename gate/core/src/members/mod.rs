//! Servers without a leader.
//!
//! - `state` moves partitions to the first server in their rendezvous order;
//! - `backups` is the owner's side of the copies, and `copies` the side of the server that stores them;
//! - `barrier` holds requests back while other servers may have higher counts;
//! - `snapshot` completes the file of a server that stops.
//!
//! No table names the latest copy, as in a fleet. Where two counts of a key meet, the higher one holds. That rule
//! gives the same result in any order, and however often a copy or a file arrives.

mod backups;
mod barrier;
mod copies;
mod snapshot;
mod state;

pub(crate) use state::Members;
