//! The shells around Weir's protocol core. They perform what `weir-coord-core` decides.
#![forbid(unsafe_code)]

pub mod broken;
pub mod embedded;
pub mod fleet;
pub mod grpc;
pub mod locks;
pub mod registry;
pub mod traces;
pub mod zookeeper;
