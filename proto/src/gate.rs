//! The messages of gates, which `weir-gate` checks, and the socket of their node.

use std::{
    ffi::OsString,
    path::{Path, PathBuf},
};

use weir_model::partition::GateId;

/// Code generated from `weir/gate/v1/`.
#[allow(missing_docs, unreachable_pub, clippy::all, clippy::pedantic)]
pub mod v1 {
    tonic::include_proto!("weir.gate.v1");
}

/// The name of the socket of a gate without a node. If its user has no directory, it is in the state directory.
pub const SOCKET_NAME: &str = "weir-gate.sock";
/// The state directory of a gate whose gate file names none.
pub const DEFAULT_STATE_DIR: &str = "/var/lib/weir-gate";

/// Returns the path of the socket for gates, beside that of operators: `gate.sock` beside `node.sock`.
#[must_use]
pub fn socket_beside(admin: &Path) -> PathBuf {
    crate::socket::beside(admin, "gate")
}

/// Returns the socket on which a gate without a node answers its user, from that user's variables.
/// No other user can write to these directories.
#[must_use]
pub fn socket_of_user(variable: impl Fn(&str) -> Option<OsString>) -> Option<PathBuf> {
    [
        ("XDG_RUNTIME_DIR", SOCKET_NAME),
        ("HOME", ".weir-gate.sock"),
    ]
    .into_iter()
    .filter_map(|(directory, name)| Some(Path::new(&variable(directory)?).join(name)))
    .find(|socket| socket.is_absolute())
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
