//! The parts that all services of a node share: permissions, authors, versions, and requests to the daemon's loop.

pub(crate) mod author;
pub(crate) mod permission;
mod request;
pub(crate) mod revisions;
pub(crate) mod versions;
pub mod worker;

pub use request::{
    DaemonRequest, ExperimentsReply, Leader, MAX_WAITING_REQUESTS, Offender, PacketStep, Reply,
    RequestSender, TimeLine,
};
pub(crate) use request::{ask, unknown_result};
