//! Resources of fleets, as the machine reports them. The suite's own records are not used.

use std::{fs, path::Path};

use anyhow::{Context as _, Result};

use crate::process::Process;

const NAMESPACES: &str = "/run/netns";
const DIRECTORIES: &str = "/run/weir-fleets";

/// Numbers of resources.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct ResourceCounts {
    pub namespaces: usize,
    /// Number of mounts: the directory of each fleet, and its BPF file system, which holds all pins.
    pub mounts: usize,
    /// Number of fleets' directories.
    pub directories: usize,
    /// Number of daemons and ZooKeeper servers: processes with a fleet's file in their arguments.
    pub processes: usize,
    /// Number of open descriptors of this process.
    pub descriptors: usize,
}

impl ResourceCounts {
    /// Counts the resources of all fleets of this process, whose names end in its process number.
    pub(crate) fn of_this_process() -> Result<Self> {
        let own = format!("-{}", Process::current().pid);
        let mounts = fs::read_to_string("/proc/self/mounts").context("/proc/self/mounts")?;
        let of_fleet = |path: &str| is_of(path, DIRECTORIES, &own);
        let places = mounts.lines().filter_map(|line| line.split(' ').nth(1));
        Ok(Self {
            namespaces: names(NAMESPACES)?
                .iter()
                .filter(|name| is_named(name, &own))
                .count(),
            mounts: places.filter(|place| of_fleet(place)).count(),
            directories: names(DIRECTORIES)?
                .iter()
                .filter(|name| name.ends_with(&own))
                .count(),
            processes: command_lines()?
                .iter()
                .filter(|line| of_fleet(line))
                .count(),
            descriptors: names("/proc/self/fd")?.len(),
        })
    }

    /// Returns the number of resources beyond `before`, without descriptors, some of which come and go.
    pub(crate) fn beyond(&self, before: &Self) -> usize {
        let more = |now: usize, then: usize| now.saturating_sub(then);
        more(self.namespaces, before.namespaces)
            + more(self.mounts, before.mounts)
            + more(self.directories, before.directories)
            + more(self.processes, before.processes)
    }
}

impl std::ops::AddAssign for ResourceCounts {
    fn add_assign(&mut self, other: Self) {
        self.namespaces += other.namespaces;
        self.mounts += other.mounts;
        self.directories += other.directories;
        self.processes += other.processes;
        self.descriptors += other.descriptors;
    }
}

/// Returns whether a namespace belongs to a fleet whose name has this end: `weir-<fleet>-<site>`.
fn is_named(name: &str, end: &str) -> bool {
    let fleet = name
        .strip_prefix("weir-")
        .and_then(|rest| rest.rsplit_once('-'));
    fleet.is_some_and(|(fleet, _)| fleet.ends_with(end))
}

/// Returns whether a text contains a file of such a fleet.
fn is_of(text: &str, directory: &str, end: &str) -> bool {
    let mut parts = text.split(directory).skip(1);
    parts.any(|part| {
        let fleet = part
            .strip_prefix('/')
            .and_then(|rest| rest.split(['/', ' ', '\0']).next());
        fleet.is_some_and(|fleet| fleet.ends_with(end))
    })
}

/// Returns the names in a directory; none if it does not exist.
fn names(directory: &str) -> Result<Vec<String>> {
    if !Path::new(directory).exists() {
        return Ok(Vec::new());
    }
    let entries = fs::read_dir(directory).with_context(|| directory.to_owned())?;
    // Entries that disappear meanwhile are no leaks.
    let names = entries
        .flatten()
        .map(|entry| entry.file_name().to_string_lossy().into_owned());
    Ok(names.collect())
}

/// Returns the command lines of all processes. Zero bytes separate the arguments.
fn command_lines() -> Result<Vec<String>> {
    let processes = names("/proc")?
        .into_iter()
        .filter(|name| name.bytes().all(|byte| byte.is_ascii_digit()));
    let lines = processes.filter_map(|pid| fs::read(format!("/proc/{pid}/cmdline")).ok());
    Ok(lines
        .map(|line| String::from_utf8_lossy(&line).into_owned())
        .collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fleets_of_other_runs_are_not_counted() {
        assert!(is_named("weir-chaos-41-host1", "-41"));
        assert!(is_named("weir-take-41-router", "-41"));
        assert!(!is_named("weir-chaos-141-host1", "-41"));
        assert!(!is_named("weir-chaos-41", "-41"));
        assert!(!is_named("other-41-host1", "-41"));
        let of = |text: &str| is_of(text, DIRECTORIES, "-41");
        assert!(of(
            "/usr/bin/weir-node\0--config\0/run/weir-fleets/chaos-41/host1/node.toml\0"
        ));
        assert!(of("/run/weir-fleets/chaos-41/bpf"));
        assert!(!of("/run/weir-fleets/chaos-4/bpf"));
        assert!(!of("/run/other/chaos-41"));
    }

    #[test]
    fn leaked_resources_are_counted() {
        let end = format!("-{}", Process::current().pid);
        let before = ResourceCounts::of_this_process().unwrap();
        let path = Path::new(DIRECTORIES).join(format!("left{end}"));
        if fs::create_dir_all(&path).is_err() {
            return;
        }
        let found = ResourceCounts::of_this_process().unwrap().beyond(&before);
        fs::remove_dir(&path).unwrap();
        assert_eq!(found, 1);
        assert_eq!(
            ResourceCounts::of_this_process().unwrap().beyond(&before),
            0
        );
    }
}
