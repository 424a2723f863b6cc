//! Bans, through the gRPC service of real daemons.

mod fleet;
mod kernel;
pub(crate) mod support;
