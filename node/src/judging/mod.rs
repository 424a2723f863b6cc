//! The counts of experiments on their way to the leader, and its verdicts.
//!
//! Gates and the kernel hand in increments. Each node sends their sum to the leader, at most once, so
//! nothing is counted twice, and a lost message lacks all arms alike. The rules are in `weir-experiment`.

mod handle;
mod leading;
mod pending;
mod sending;
mod service;
mod stored;

pub use handle::Judging;
pub use pending::PendingTallies;
pub use service::TalliesService;
pub use stored::report;
