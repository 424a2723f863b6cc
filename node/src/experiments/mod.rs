//! The operators' commands for experiments, and the leader's task that makes the limits follow their records.
//! The comparison of arms is in [`judging`](crate::judging).

mod adopt;
mod follow;
mod records;
mod service;
mod start;

pub(crate) use follow::ArmsFollower;
pub use service::ExperimentsService;
