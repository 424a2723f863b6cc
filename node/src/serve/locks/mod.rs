//! The services behind `weir lock` and FleetLock.

mod fence_file;
pub(super) mod fleetlock;
mod hold;
mod host;
mod service;
mod unlock;

pub use fence_file::keep_highest_fence;
pub use host::{LockHost, LocksService};
