//! The service of locks for users: its socket, and generated types.

use std::path::{Path, PathBuf};

/// Code generated from `weir/locks/v1/locks.proto`.
#[allow(missing_docs, unreachable_pub, clippy::all, clippy::pedantic)]
pub mod v1 {
    tonic::include_proto!("weir.locks.v1");
}

/// Returns the path of the socket for locks, beside that of operators: `locks.sock` beside `node.sock`.
#[must_use]
pub fn socket_beside(admin: &Path) -> PathBuf {
    crate::socket::beside(admin, "locks")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn daemons_in_one_directory_have_different_sockets() {
        let beside = |admin: &str| socket_beside(Path::new(admin)).display().to_string();
        assert_eq!(beside("/run/weir/node.sock"), "/run/weir/locks.sock");
        assert_eq!(beside("/tmp/one.sock"), "/tmp/one-locks.sock");
        assert_eq!(beside("edge"), "edge-locks.sock");
    }
}
