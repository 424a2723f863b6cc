//! The counts of experiments on their way to the leader, and its verdicts.
//!
//! Gates and the kernel hand in increments. Each node sends their sum to the leader, at most once, so
//! nothing is counted twice, and a lost message lacks all arms alike. The rules are in `weir-experiment`.
//!
//! The rows of users take another way, on which nothing is lost: every node has a copy, and `exchange` keeps it equal
//! to the leader's.

mod exchange;
mod handle;
mod sending;
mod service;
mod store;

pub use handle::Judging;
pub use service::CountsService;
pub(crate) use store::FleetStore;
pub use weir_experiment_host::PendingTallies;
