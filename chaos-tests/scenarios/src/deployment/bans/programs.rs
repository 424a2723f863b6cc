//! Debian's programs, and the files and processes that a test gives them.

use std::{
    fs,
    os::unix::{fs::PermissionsExt as _, process::CommandExt as _},
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
    time::Duration,
};

use anyhow::{Context as _, Result};
use nix::sys::signal::Signal;

use crate::{deployment::repository, process};

/// Time for a program to stop. Then it is killed.
const STOPPED_WITHIN: Duration = Duration::from_secs(20);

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

/// A running program. Dropping it stops it.
pub(super) struct Server(Child);

impl Server {
    /// Starts a program whose output goes to `log`.
    pub(super) fn start(command: &mut Command, log: &Path) -> Result<Self> {
        let log = fs::File::create(log).with_context(|| log.display().to_string())?;
        command.process_group(0).stdin(Stdio::null());
        let child = command.stdout(log.try_clone()?).stderr(log).spawn();
        Ok(Self(
            child.with_context(|| format!("cannot run {command:?}"))?,
        ))
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        process::end(&mut self.0, Signal::SIGTERM, STOPPED_WITHIN);
    }
}
