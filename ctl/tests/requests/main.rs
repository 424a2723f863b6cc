//! Requests files and API keys: with the command alone, and with ZooKeeper, nodes and gates.

#![allow(clippy::unwrap_used)]

mod files;
mod gates;
mod questions;
mod support;
mod versions;
