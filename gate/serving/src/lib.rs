//! Ports for Envoy, for applications and for operators. The proxy has its own.

mod address;
pub mod hand_over;
pub mod listen;
pub mod pages;
mod process;

pub use self::{
    address::SocketAddress,
    process::{allow_all_files, ignore_user_signals, runtime},
};

/// The health service of gRPC.
#[allow(missing_docs, clippy::all, reason = "generated")]
pub mod health {
    tonic::include_proto!("grpc.health.v1");
}
