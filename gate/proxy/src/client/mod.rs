//! The side of clients: their connections and their addresses.

pub(crate) mod address;
pub(crate) mod connection;
mod half_close;
pub(crate) mod heads;
mod http1;
mod http2;
pub mod proxy_protocol;
mod stream;
mod unasked;
pub(crate) mod unlisted_proxy;
