//! Ports for Envoy, for applications and for operators. The proxy has its own.

mod address;
pub(crate) mod hand_over;
pub(crate) mod listen;
pub(crate) mod pages;
mod runtime;

pub use self::{address::SocketAddress, runtime::runtime};

/// The health service of gRPC.
#[allow(missing_docs, clippy::all, reason = "generated")]
pub mod health {
    tonic::include_proto!("grpc.health.v1");
}
