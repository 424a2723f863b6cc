//! Places where a document's commands run.

use std::{
    env, fs,
    path::{Path, PathBuf},
    process::Command,
};

use anyhow::Result;

use super::shell::Shell;
use crate::{
    command,
    fleet::{Fleet, Plan, Setup},
    namespace::Namespace,
    world::{Region, World},
};

/// Name of the fleet. Its hosts have the names that documents use.
const FLEET: &str = "documents";
/// Maximum time for a document's commands in one place.
const TYPED_WITHIN_SECONDS: &str = "300";
/// Search path for installed programs.
const INSTALLED: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";
/// Directory in which `cargo xtask setup` installs Envoy, below the working directory.
pub(crate) const ENVOY_DIRECTORY: &str = "target/tools/envoy/_bin";
/// Directory for the changes that a machine's commands make.
const CHANGES: &str = "machine";

/// A replacement for the init system, which machines lack. It runs the lines of the unit file as root without
/// the sandbox, and returns when the daemon answers. `cargo xtask systemd test` has the real one.
const SYSTEMCTL: &str = r#"#!/bin/bash
verb=$1 unit=${!#}
lines() { sed -n "s/^$1=//p" /usr/lib/systemd/system/$unit.service; }
start() {
    mkdir -p /run/weir; chgrp weir /run/weir
    setsid $(lines ExecStart) > /var/log/$unit.log 2>&1 < /dev/null & echo $! > /run/$unit.pid
    for _ in $(seq 200); do weir status > /dev/null 2>&1 && return; sleep 0.1; done
    cat /var/log/$unit.log; exit 1
}
stop() {
    [ -e /run/$unit.pid ] || return 0
    kill -TERM $(cat /run/$unit.pid); tail --pid $(cat /run/$unit.pid) -f /dev/null; rm /run/$unit.pid
}
case "$verb $*" in
    start*|enable*--now*) start ;;
    stop*|disable*--now*) stop ;;
    restart*) stop; start ;;
esac
"#;

/// Creates a fleet of three hosts, `edge-1` to `edge-3`, with `limits`.
pub(super) fn fleet(limits: &str) -> Result<Fleet> {
    let mut plan = Plan::new(FLEET, 3, 1, 1)?;
    for (number, host) in (1..).zip(&mut plan.hosts) {
        host.name = format!("edge-{number}");
    }
    let setup = Setup {
        limits: Some(limits.to_owned()),
        ..Setup::new(plan)
    };
    setup.build()
}

/// Opens a shell on a host.
pub(super) fn on_fleet(fleet: &Fleet, host: usize, directory: &Path) -> Result<Shell> {
    let mut shell = fleet.plan.hosts[host].namespace.command("timeout");
    fleet.operator.equip(&mut shell, host)?;
    Shell::start(
        shell
            .args(["--kill-after", "5", TYPED_WITHIN_SECONDS, "bash", "-s"])
            .current_dir(directory),
    )
}

/// Replaces the names that documents give the nodes of regions by their addresses, since hosts have no resolver.
pub(super) fn with_addresses(world: &World, text: &str) -> String {
    Region::ALL
        .into_iter()
        .fold(text.to_owned(), |text, region| {
            let address = world.site(region).v4().to_string();
            text.replace(&format!("{region}.edge.example.net"), &address)
        })
}

/// Clean machines on one network without any other connection. Dropping them removes them.
#[derive(Debug)]
pub(super) struct Machines {
    namespaces: Vec<Namespace>,
    directory: PathBuf,
}

impl Machines {
    /// Creates two machines with `eth0`, 192.0.2.11 and 192.0.2.12.
    pub(super) fn two(directory: &Path) -> Result<Self> {
        let named = |number| Namespace::named(format!("weir-documents-machine{number}"));
        let machines = Self {
            namespaces: [1, 2].map(named).into(),
            directory: directory.to_owned(),
        };
        for namespace in &machines.namespaces {
            namespace.remove()?;
            namespace.create()?;
        }
        let [first, second] = [&machines.namespaces[0], &machines.namespaces[1]];
        let peer = second.name();
        first.ip(&format!(
            "link add eth0 type veth peer name eth0 netns {peer}\n\
             address add 192.0.2.11/24 dev eth0\nlink set eth0 up\n"
        ))?;
        second.ip("address add 192.0.2.12/24 dev eth0\nlink set eth0 up\n")?;
        Ok(machines)
    }

    /// Opens a shell on a machine. It has this machine's files, but all changes stay in memory and are
    /// discarded when the shell ends: packages, configuration, pins.
    pub(super) fn shell(&self, machine: usize, programs: &Path) -> Result<Shell> {
        let changes = self.directory.join(format!("{CHANGES}{machine}"));
        fs::create_dir_all(&changes)?;
        let enter = format!(
            "set -e; mount --make-rprivate /
             mount -t tmpfs none {changes}; cd {changes}
             cover() {{ # its files, and what is changed of them in a layer above
                 mkdir $2.changed $2.work
                 mount -t overlay none \\
                     -o lowerdir=$1,upperdir=$PWD/$2.changed,workdir=$PWD/$2.work root$1
             }}
             mkdir root; cover / all
             mount -t proc none root/proc
             for part in sys dev; do mount --rbind /$part root/$part; done
             mount -t bpf none root/sys/fs/bpf
             mount -t tmpfs none root/run; mkdir root/run/lock
             mkdir -p root{workplace}; cover {workplace} workplace
             # Two machines, not one and its clone: nodes are told apart by it.
             tr -d - < /proc/sys/kernel/random/uuid > root/etc/machine-id
             cat > root/usr/local/bin/systemctl <<'END OF FILE'
{SYSTEMCTL}END OF FILE
             chmod +x root/usr/local/bin/systemctl
             exec chroot root bash -c 'cd {workplace} && exec bash -s'",
            changes = changes.display(),
            workplace = env::current_dir()?.display(),
        );
        let envoy = std::path::absolute(ENVOY_DIRECTORY)?;
        // Installed programs come before those of this build.
        let search_path = format!("{INSTALLED}:{}:{}", programs.display(), envoy.display());
        let mut shell = self.namespaces[machine].command("timeout");
        Shell::start(
            shell
                .args(["--kill-after", "5", TYPED_WITHIN_SECONDS])
                .args(["unshare", "--mount", "--pid", "--fork", "--kill-child"])
                .args(["bash", "-c", &enter])
                .env("PATH", search_path)
                .env_remove("WEIR_ADDRESS"),
        )
    }
}

impl Drop for Machines {
    fn drop(&mut self) {
        for namespace in &self.namespaces {
            // The next run removes what is left.
            let _left_over = namespace.remove();
        }
    }
}

/// Runs a command line with these programs, outside of the fleet and the machines.
pub(super) fn here(line: &str, programs: &Path) -> Result<String> {
    let mut bash = Command::new("bash");
    command::run(
        bash.args(["-c", line])
            .env("PATH", command::path_with(programs)?),
    )
}
