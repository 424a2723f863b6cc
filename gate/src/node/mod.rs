//! The gate's side of the socket of its node.

mod bans;
pub mod endpoints;
pub(crate) mod experiments;
pub mod feed;
pub mod keys_file;
pub mod offenders;
pub(crate) mod questions;
