//! The gate: a proxy and request limits with sockets and clocks, around the engine of `weir-gate-core`.

mod admin;
pub mod admission;
pub mod allocator;
mod api;
pub mod config;
mod console;
pub mod counting;
pub mod experiments;
mod fields;
mod figures;
mod in_use;
pub mod node;
mod node_socket;
mod parts;
pub mod process;
pub mod proxy;
mod questions;
pub mod ratelimit;
mod serving;
mod system_tls;
mod tail;
mod text;
pub mod throttle;
mod usage;
mod warning;
