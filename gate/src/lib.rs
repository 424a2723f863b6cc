//! Request limits with sockets and clocks, around the engine of `weir-gate-core`.

pub mod admission;
pub mod counting;
mod peers;
pub mod ratelimit;
pub mod throttle;
