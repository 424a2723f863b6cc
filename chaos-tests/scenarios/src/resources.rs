//! Resources that outlive a killed program: namespaces with their processes, and directories with mounts.

use std::{fs, io, path::Path, process::Command, time::Duration};

use anyhow::{Context as _, Result};
use nix::mount::{MntFlags, umount2};

use crate::{clock, command, namespace::Namespace, process::Process};

/// Time for killed processes to exit.
const ENDED_WITHIN: Duration = Duration::from_secs(10);

/// Creates a directory and mounts a separate bpffs there, which is visible in all namespaces.
pub fn mount_bpffs(path: &Path) -> Result<()> {
    mount(&["-t", "bpf"], path)
}

/// Creates a directory whose files stay in memory.
pub(crate) fn mount_tmpfs(path: &Path) -> Result<()> {
    mount(&["-t", "tmpfs", "-o", "mode=755"], path)
}

fn mount(options: &[&str], path: &Path) -> Result<()> {
    fs::create_dir_all(path).with_context(|| path.display().to_string())?;
    let mut mount = Command::new("mount");
    command::run(mount.args(options).arg("weir-test").arg(path)).map(drop)
}

/// Returns all processes in the namespaces that exist: daemons, servers and manual commands.
pub(crate) fn processes(namespaces: &[Namespace]) -> Result<Vec<Process>> {
    let mut processes = Vec::new();
    for namespace in namespaces.iter().filter(|one| one.path().exists()) {
        let mut list = Command::new("ip");
        let pids = command::run(list.args(["netns", "pids", namespace.name()]))?;
        let pids = pids.lines().filter_map(|pid| pid.trim().parse().ok());
        processes.extend(pids.filter_map(Process::of));
    }
    Ok(processes)
}

/// Removes namespaces with their processes, and a directory with its mounts. Missing parts are ignored, so a
/// retry is possible.
pub fn remove(namespaces: &[Namespace], directory: &Path) -> Result<()> {
    let processes = processes(namespaces)?;
    processes.iter().for_each(Process::kill);
    clock::wait_for_removal("the end of all processes", ENDED_WITHIN, || {
        (!processes.iter().any(Process::is_alive)).then_some(())
    })?;
    namespaces.iter().try_for_each(Namespace::remove)?;
    let mounts = fs::read_to_string("/proc/self/mounts").context("/proc/self/mounts")?;
    // Inner mounts are listed last.
    let points = mounts
        .lines()
        .rev()
        .filter_map(|line| line.split(' ').nth(1));
    for point in points.filter(|point| Path::new(point).starts_with(directory)) {
        umount2(point, MntFlags::MNT_DETACH).with_context(|| format!("cannot unmount {point}"))?;
    }
    match fs::remove_dir_all(directory) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => {
            Err(error).with_context(|| directory.display().to_string())
        }
        _ => Ok(()),
    }
}
