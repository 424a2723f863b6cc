//! Links to the other servers, over gRPC.

pub(crate) mod addresses;
mod dialer;
mod failures;
pub(crate) mod hub;
pub(crate) mod link;
pub(crate) mod listed;
pub(crate) mod local;
pub(crate) mod named;
mod outbox;
mod partitions;
pub(crate) mod port;
mod region_queues;
pub(crate) mod regions;
mod round_trip;
pub(crate) mod standing;
mod tunnel;
pub(crate) mod wire;
