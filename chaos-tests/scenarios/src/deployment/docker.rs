//! A Docker daemon in a sandbox, and Weir's images in it.

use std::{path::Path, process::Command};

use anyhow::Result;

use super::{repository, sandbox::Sandbox};
use crate::{command, process};

/// The part of a sandbox's script that starts the daemon.
pub(super) const SCRIPT: &str = include_str!("docker.sh");

/// Builds the images with the programs of this build. It runs outside the sandbox, since it needs Debian's mirror.
/// `options` are those of `from-debian.sh`.
pub(super) fn make_images(sandbox: &Sandbox, options: &[&str]) -> Result<()> {
    let socket = sandbox.path_outside("/run/docker.sock");
    let mut script = Command::new(repository().join("deploy/container/from-debian.sh"));
    script
        .args(options)
        .arg("--binaries")
        .arg(process::own_directory()?)
        .env("PATH", command::path_with(Path::new("/usr/bin"))?)
        .env("TMPDIR", sandbox.directory())
        .env("DOCKER_CONFIG", sandbox.directory())
        .env("DOCKER_HOST", format!("unix://{}", socket.display()))
        .env_remove("DOCKER_CONTEXT");
    command::run(&mut script).map(drop)
}
