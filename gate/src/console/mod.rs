//! The console of a gate without a node. The pages are those of `weir-console`.

mod server;
mod source;

pub(crate) use self::server::{Console, FIRST_PAGE};
