//! Servers without a leader.
//!
//! - `state` moves partitions to the first server in their rendezvous order;
//! - `replication` routes the copies, with the owner's state in `backups` and the receiver's in `copies`;
//! - `barrier` holds requests back while other servers may have higher counts;
//! - `snapshot` completes the file of a server that stops.
//!
//! No table names the latest copy, as in a fleet. Where two counts of a key meet, the higher one holds. That rule
//! gives the same result in any order, and however often a copy or a file arrives.

mod backups;
mod barrier;
mod copies;
mod replication;
mod snapshot;
mod state;

pub(crate) use state::Leaderless;
