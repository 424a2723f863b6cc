//! The side of clients: their connections and protocols.

pub(crate) mod connection;
mod half_close;
mod http1;
mod http2;
pub mod proxy_protocol;
mod stream;
mod unasked;
