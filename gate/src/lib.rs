//! The gate: a proxy and request limits with sockets and clocks, around the engine of `weir-gate-core`.

mod admin;
pub mod admission;
pub mod config;
pub mod counting;
mod disk;
pub mod experiments;
mod figures;
pub mod node;
mod parts;
mod peers;
pub mod process;
mod prometheus;
pub mod proxy;
mod questions;
pub mod ratelimit;
mod records;
mod serving;
mod system_tls;
pub mod throttle;
