//! The gate's side of the socket of its node.

pub(crate) mod bans;
pub mod endpoints;
pub(crate) mod experiments;
pub mod feed;
mod in_force;
pub mod offenders;
pub(crate) mod questions;
