//! The node's work for gates, with real ZooKeeper servers and clients: registries, registration and `drop_for`.

#![allow(clippy::unwrap_used)]

mod changes;
#[path = "../daemon_support/mod.rs"]
mod daemon_support;
mod formats;
mod offenders;
mod registration;
mod support;
