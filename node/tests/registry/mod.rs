//! The node's work for gates, with real ZooKeeper servers and clients: registries, registration and `drop_for`.

mod changes;
mod formats;
mod offenders;
mod registration;
pub(crate) mod support;
