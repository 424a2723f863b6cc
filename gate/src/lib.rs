//! Request limits with sockets and clocks, around the engine of `weir-gate-core`.

pub mod admission;
pub mod counting;
mod peers;
mod prometheus;
pub mod proxy;
pub mod ratelimit;
mod system_tls;
pub mod throttle;
