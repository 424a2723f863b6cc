//! The pure parts of the proxy.

mod balancing;
mod routing;
