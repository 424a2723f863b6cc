//! The process `weir-gate`. It starts the proxy, the counters and Envoy's service, keeps them in step with its node or
//! its files, and serves applications and operators.

mod admin;
pub mod allocator;
mod api;
pub mod config;
mod console;
mod experiment_store;
mod figures;
mod judging;
pub mod node;
mod parts;
mod peer_files;
pub mod process;
mod questions;
mod versions;
