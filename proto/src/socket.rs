//! The names of a daemon's local sockets.

use std::path::{Path, PathBuf};

/// Returns `KIND.sock` beside `node.sock`, and `NAME-KIND.sock` beside `NAME.sock`, since a directory may have the
/// sockets of several daemons.
pub(crate) fn beside(admin: &Path, kind: &str) -> PathBuf {
    match admin.file_stem().and_then(|name| name.to_str()) {
        Some("node") | None => admin.with_file_name(format!("{kind}.sock")),
        Some(name) => admin.with_file_name(format!("{name}-{kind}.sock")),
    }
}
