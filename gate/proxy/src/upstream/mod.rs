//! The side of services: their endpoints, connections to them, and checks of their health.

pub(crate) mod checkpoint;
pub(crate) mod checks;
mod dial;
pub(crate) mod link;
pub(crate) mod names;
pub(crate) mod pool;
mod probe;
pub(crate) mod service;
mod sources;
mod sticky;
mod target;
mod tls;
pub(crate) mod unix;
pub(crate) mod upload;
