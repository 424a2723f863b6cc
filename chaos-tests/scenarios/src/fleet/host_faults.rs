//! Faults of a host, besides killing and pausing its daemon.

use std::{fs, path::PathBuf, process::Command, time::Duration};

use anyhow::{Context as _, Result};
use nix::sys::signal::Signal;

use super::{daemon::INSECURE, plan::ZOOKEEPER_PORT, running::Fleet};
use crate::{clock, command, process};

/// Default limit of a daemon's open descriptors.
const USUAL_DESCRIPTORS: usize = 1_024;
/// Time for a starting daemon to attach its program.
const ATTACHED_WITHIN: Duration = Duration::from_secs(10);

impl Fleet {
    /// Restarts a host's daemon as an init system does.
    pub fn restart(&mut self, host: usize) -> Result<()> {
        self.daemons[host].stop()?;
        self.start(host)
    }

    /// Restarts a host's daemon with a further port for management, from every source.
    pub(crate) fn open_for_management(&mut self, host: usize, port: u16) -> Result<()> {
        const LIST: &str = "management = [";
        let path = self.daemons[host].configuration();
        let text = fs::read_to_string(&path)?;
        fs::write(
            &path,
            text.replacen(LIST, &format!("{LIST}{{ ports = [{port}] }}, "), 1),
        )?;
        self.restart(host)
    }

    /// Restarts a host's daemon with further tables in its node file.
    pub(crate) fn add_to_node_file(&mut self, host: usize, tables: &str) -> Result<()> {
        let path = self.daemons[host].configuration();
        fs::write(&path, fs::read_to_string(&path)? + tables)?;
        self.restart(host)
    }

    /// Restarts a host's daemon as the package does in an upgrade to other kernel programs of the same layout.
    pub(crate) fn upgrade_programs(&mut self, host: usize) -> Result<()> {
        // Without their description, the pinned programs are those of another version.
        let pins = self.footprint.bpffs().join(&self.plan.hosts[host].name);
        command::run(
            Command::new("find")
                .arg(pins)
                .args(["-name", "loaded", "-delete"]),
        )?;
        self.preload_and_restart(host)
    }

    fn preload_and_restart(&mut self, host: usize) -> Result<()> {
        self.run_daemon(host, "--preload")?;
        self.restart(host)
    }

    /// Runs this build's `weir-node` with a flag that makes it exit, and returns its output.
    pub(super) fn run_daemon(&self, host: usize, flag: &str) -> Result<String> {
        let mut daemon = self.daemons[host].command(&self.program, &self.plan.hosts[host]);
        command::run(daemon.arg(flag))
    }

    /// Kills a host's daemon and gate, and starts them again.
    pub(crate) fn crash(&mut self, host: usize) -> Result<()> {
        self.end_gate(host, Signal::SIGKILL)?;
        self.kill(host)?;
        self.start(host)?;
        self.start_gate(host)
    }

    /// Returns the process numbers and the state directories of a host's daemon and gate, which must run.
    pub(crate) fn programs_of(&self, host: usize) -> Result<[(u32, PathBuf); 2]> {
        let (daemon, gate) = (
            &self.daemons[host],
            self.gates.get(host).context("the host has no gate")?,
        );
        Ok([
            (
                daemon.pid().context("the daemon does not run")?,
                daemon.state(),
            ),
            (gate.pid().context("the gate does not run")?, gate.state()),
        ])
    }

    /// Restarts a host's daemon and gate with the programs of this build.
    pub(crate) fn upgrade(&mut self, host: usize) -> Result<()> {
        self.end_gate(host, Signal::SIGTERM)?;
        self.daemons[host].former = None;
        self.restart(host)?;
        self.start_gate(host)
    }

    /// Upgrades a host to this build as the manual says: its gate is reloaded, and keeps its sockets. The new gate is
    /// no child of this process, and ends only with the fleet.
    pub(crate) fn upgrade_by_manual(&mut self, host: usize) -> Result<()> {
        self.daemons[host].former = None;
        self.preload_and_restart(host)?;
        let program = self.program_of(host, "weir-gate");
        self.gates[host].reload(&program)
    }

    /// Restarts an upgraded host's daemon without `WEIR_INSECURE`, which is the second round of an upgrade.
    pub(crate) fn close(&mut self, host: usize) -> Result<()> {
        self.daemons[host].remove_environment(INSECURE);
        self.restart(host)
    }

    /// Resets the connections of a host to ZooKeeper.
    pub(crate) fn reset_zookeeper_connections(&self, host: usize) -> Result<()> {
        let mut ss = self.plan.hosts[host].namespace.command("ss");
        let port = format!(":{ZOOKEEPER_PORT}");
        command::run(ss.args(["--kill", "--tcp", "dport", "=", &port])).map(drop)
    }

    /// Takes the host's link down or up. Without it the host is unreachable.
    pub fn link(&self, host: usize, is_up: bool) -> Result<()> {
        let site = &self.plan.hosts[host];
        let state = if is_up { "up" } else { "down" };
        let line = format!("link set {} {state}\n", site.router_interface);
        self.plan.router.ip(&line)
    }

    /// Removes what a host loses with its power: the daemon and all state in the kernel. The link stays down
    /// until [`Fleet::boot`].
    pub fn power_off(&mut self, host: usize) -> Result<()> {
        self.link(host, false)?;
        self.end_gate(host, Signal::SIGKILL)?;
        self.kill(host)?;
        self.detach(host)
    }

    /// Stops gate and daemon as an init system does, then powers the host off.
    pub(crate) fn shut_down(&mut self, host: usize) -> Result<()> {
        self.end_gate(host, Signal::SIGTERM)?;
        self.daemons[host].stop()?;
        self.link(host, false)?;
        self.detach(host)
    }

    fn detach(&self, host: usize) -> Result<()> {
        self.run_daemon(host, "--detach").map(drop)
    }

    /// Starts the daemon of a powered-off host. The link comes up after the daemon has reported that it
    /// enforces, in the order of a real boot. The program is attached before its limits are active.
    pub fn boot(&mut self, host: usize) -> Result<()> {
        let starts = |fleet: &Self| Some(fleet.log(host).ok()?.matches(" enforcing ").count());
        let before = starts(self);
        self.start(host)?;
        let what = format!("the limits on {}", self.plan.hosts[host].name);
        clock::wait_for(&what, ATTACHED_WITHIN, || {
            (starts(self) > before).then_some(())
        })
        .with_context(|| self.logs())?;
        self.link(host, true)?;
        self.start_gate(host)
    }

    /// Limits a running daemon to the descriptors that it has open, or restores the default.
    pub fn limit_descriptors(&self, host: usize, is_starved: bool) -> Result<()> {
        let pid = self.daemons[host]
            .pid()
            .context("the daemon does not run")?;
        let most = if is_starved {
            std::fs::read_dir(format!("/proc/{pid}/fd"))?.count()
        } else {
            USUAL_DESCRIPTORS
        };
        let status = std::fs::read_to_string(format!("/proc/{pid}/status"))?;
        let identity = |field: &str| {
            let line = status.lines().find_map(|line| line.strip_prefix(field));
            line.and_then(|rest| rest.split_whitespace().next())
                .with_context(|| format!("no {field} in the status of {pid}"))
        };
        // The owner of a process may set its limits. Root needs a capability for it that most containers
        // lack.
        let mut prlimit = Command::new("setpriv");
        prlimit
            .arg(format!("--reuid={}", identity("Uid:")?))
            .arg(format!("--regid={}", identity("Gid:")?))
            .args(["--clear-groups", "prlimit"])
            .args([&format!("--pid={pid}"), &format!("--nofile={most}:")]);
        command::run(&mut prlimit).map(drop)
    }

    /// Returns a daemon's resident memory and its open descriptors.
    pub fn daemon_resources(&self, host: usize) -> Result<DaemonResources> {
        let pid = self.daemons[host]
            .pid()
            .context("the daemon does not run")?;
        Ok(DaemonResources {
            resident_kib: process::memory_kib(pid, "VmRSS")?,
            descriptors: std::fs::read_dir(format!("/proc/{pid}/fd"))?.count(),
        })
    }
}

/// Resources that a daemon holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DaemonResources {
    /// Resident memory in kibibytes.
    pub resident_kib: u64,
    /// Number of open descriptors.
    pub descriptors: usize,
}
