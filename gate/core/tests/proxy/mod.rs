//! The pure parts of the proxy.

mod balancing;
mod readings;
mod routing;
