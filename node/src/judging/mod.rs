//! The counts of experiments on their way to the leader, and its verdicts.

mod pending;

pub use pending::PendingTallies;
