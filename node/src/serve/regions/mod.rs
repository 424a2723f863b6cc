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
mod service;

pub use link::LinkService;
pub use service::RegionsService;
