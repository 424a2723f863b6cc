//! The registration of local services: its socket, and generated types.

use std::{
    path::{Path, PathBuf},
    time::Duration,
};

/// Code generated from `weir/registration/v1/`.
#[allow(missing_docs, unreachable_pub, clippy::all, clippy::pedantic)]
pub mod v1 {
    tonic::include_proto!("weir.registration.v1");
}

/// The longest lifetime of a registration.
pub const MAX_LIFETIME: Duration = Duration::from_secs(86_400);

/// Returns the path of the socket for services, beside that of operators: `services.sock` beside `node.sock`.
#[must_use]
pub fn socket_beside(admin: &Path) -> PathBuf {
    crate::socket::beside(admin, "services")
}
