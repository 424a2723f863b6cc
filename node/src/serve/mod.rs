//! The services of a node: coordination and administration over gRPC, metrics, health and console over HTTP.

pub mod admin;
mod console;
mod fan_out;
pub(crate) mod figures;
mod files;
pub mod gate;
pub mod http;
pub mod local;
pub mod locks;
mod merge;
mod named_member;
pub mod offenders;
pub mod questions;
pub mod registration;
pub mod sockets;
mod tail;
pub mod traffic;
