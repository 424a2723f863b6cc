//! The gate's side of the socket of its node.

pub mod feed;
pub mod keys_file;
pub(crate) mod lease;
mod link;
