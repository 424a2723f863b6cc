//! Bans, through the gRPC service of real daemons.

mod by_limits;
mod fleet;
mod kernel;
pub(crate) mod support;
