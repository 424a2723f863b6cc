//! The side of services: their endpoints, connections to them, and checks of their health.

pub(super) mod checks;
mod dial;
pub(super) mod link;
pub(super) mod pool;
pub(super) mod service;
pub(super) mod upload;
