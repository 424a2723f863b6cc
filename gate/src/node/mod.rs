//! The gate's side of the socket of its node.

pub mod feed;
pub mod keys_file;
mod link;
