//! Generated types of the messages between gates. `weir-gate` checks them.

/// Code generated from `weir/gate/v1/gate.proto`.
#[allow(missing_docs, unreachable_pub, clippy::all, clippy::pedantic)]
pub mod v1 {
    tonic::include_proto!("weir.gate.v1");
}
