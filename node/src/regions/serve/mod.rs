//! The services of a region.

mod operator;
mod relay;
mod route;

pub(crate) use relay::RelayLayer;
mod application;
mod changing;
mod joining;
mod leaving;
mod link;
mod own_leader;
mod resets;
mod service;

pub(crate) use link::LinkService;
pub(crate) use resets::{IncomingResets, OutgoingResets};
pub(crate) use service::RegionsService;
