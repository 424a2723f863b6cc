//! Debian's programs, and the files that a test gives them.

use std::{
    fs,
    os::unix::fs::PermissionsExt as _,
    path::{Path, PathBuf},
};

use anyhow::{Context as _, Result};

use crate::deployment::repository;

/// Returns a file of a package that `cargo xtask` has unpacked.
pub(super) fn unpacked(package: &str, file: &str) -> PathBuf {
    repository().join("target/tools").join(package).join(file)
}

/// Returns the text of a file of `deploy/examples/bans`.
pub(super) fn example(name: &str) -> Result<String> {
    let path = repository().join("deploy/examples/bans").join(name);
    fs::read_to_string(&path).with_context(|| path.display().to_string())
}

/// Writes a script that can be run.
pub(super) fn write_script(path: &Path, text: &str) -> Result<()> {
    fs::write(path, text)?;
    Ok(fs::set_permissions(
        path,
        fs::Permissions::from_mode(0o755),
    )?)
}
