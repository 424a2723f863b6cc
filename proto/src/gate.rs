//! The messages of gates, which `weir-gate` checks, and the socket of their node.

use std::path::{Path, PathBuf};

use weir_model::partition::GateId;

/// Code generated from `weir/gate/v1/`.
#[allow(missing_docs, unreachable_pub, clippy::all, clippy::pedantic)]
pub mod v1 {
    tonic::include_proto!("weir.gate.v1");
}

/// Returns the path of the socket for gates, beside that of operators: `gate.sock` beside `node.sock`.
#[must_use]
pub fn socket_beside(admin: &Path) -> PathBuf {
    crate::socket::beside(admin, "gate")
}

/// Returns the path of the file in which each gate locks one byte while it runs.
#[must_use]
pub fn locks_beside(socket: &Path) -> PathBuf {
    socket.with_extension("lock")
}

/// Returns the position of that byte. Positions are signed.
#[must_use]
pub const fn locked_byte(gate: GateId) -> i64 {
    (gate.0 >> 2).cast_signed()
}
