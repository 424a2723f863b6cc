//! The side of services: their endpoints, connections to them, and checks of their health.

pub(super) mod checkpoint;
pub(super) mod checks;
mod dial;
pub(super) mod link;
pub(super) mod names;
pub(super) mod pool;
mod probe;
pub(super) mod service;
mod sources;
mod sticky;
mod target;
mod tls;
pub(super) mod unix;
pub(super) mod upload;
