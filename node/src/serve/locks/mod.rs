//! The services behind `weir lock` and FleetLock.

pub(super) mod fleetlock;
mod hold;
mod host;
mod service;
mod unlock;

pub use host::{LockHost, LocksService};
