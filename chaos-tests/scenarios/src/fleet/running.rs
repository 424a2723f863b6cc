//! A running fleet, and the control of its daemons.

use std::{
    fs,
    path::{Path, PathBuf},
    time::Duration,
};

use anyhow::{Context as _, Result};
use nix::sys::signal::Signal;

use super::{
    daemon::{self, Daemon},
    footprint::Footprint,
    gate::Gate,
    log,
    network::Network,
    operator::Operator,
    packet_delay::PacketDelay,
    plan::Plan,
    timing::Timing,
    wall_clock::WallClocks,
    zookeeper::Ensemble,
};
use crate::{clock, interrupt};

/// Time for a fleet to settle after a fault.
const SETTLED_WITHIN: Duration = Duration::from_secs(30);
/// Maximum number of voters of a fleet.
const MAX_VOTERS: usize = 7;

/// Returns the number of voters of a fleet with this many hosts, which is odd.
pub(crate) fn count_voters(hosts: usize) -> usize {
    let most = hosts.min(MAX_VOTERS);
    most - usize::from(most > 0 && most.is_multiple_of(2))
}

/// A running fleet. Dropping it removes it, unless it was told to stay.
#[derive(Debug)]
pub struct Fleet {
    /// Layout.
    pub plan: Plan,
    /// Configured times.
    pub timing: Timing,
    /// The operator's commands.
    pub(crate) operator: Operator,
    /// ZooKeeper servers.
    pub(crate) ensemble: Ensemble,
    /// Faults of the control network.
    pub(crate) network: Network,
    /// Delay of the control network, if any.
    pub(crate) packet_delay: Option<PacketDelay>,
    /// Settable wall clocks of the daemons, if enabled.
    pub(crate) wall_clocks: Option<WallClocks>,
    /// Program of the daemons.
    pub(super) program: PathBuf,
    pub(super) footprint: Footprint,
    pub(super) daemons: Vec<Daemon>,
    /// The gate of each host; empty in a fleet without gates.
    pub(super) gates: Vec<Gate>,
}

impl Fleet {
    /// Returns the path of the limits file that was applied first.
    pub(crate) fn limits_file(&self) -> PathBuf {
        self.footprint.directory().join("limits.toml")
    }

    /// Returns the directory of its files, which is removed with it.
    pub(crate) fn directory(&self) -> PathBuf {
        self.footprint.directory()
    }

    /// Returns the file with the secret that every daemon reads at its start.
    pub(crate) fn secret_file(&self) -> PathBuf {
        self.footprint.secret_file()
    }

    /// Writes a copy of the limits file with another rate for its first limit, and returns its path.
    pub(crate) fn limits_with_rate(&self, rate: u64) -> Result<String> {
        let text = fs::read_to_string(self.limits_file())?;
        let line = text.lines().find(|line| line.starts_with("rate"));
        let line = line.context("the limit has no rate")?;
        let changed = self.limits_file().with_extension("changed.toml");
        let new = format!("rate  = \"{rate} packets/s\"");
        fs::write(&changed, text.replacen(line, &new, 1))?;
        Ok(changed.display().to_string())
    }

    /// Waits until ZooKeeper serves, every running host has a leader and grants, and all voters vote. A new
    /// fleet has one voter and cannot continue without it until there are more.
    pub fn settle(&self) -> Result<()> {
        self.wait_for_grants()?;
        // A daemon abstains as a voter for W after its start.
        std::thread::sleep(self.timing.wait_out());
        Ok(interrupt::check()?)
    }

    /// Like [`Self::settle`], for a fleet in which no daemon has just started.
    pub(crate) fn wait_for_grants(&self) -> Result<()> {
        self.ensemble.wait_until_serving()?;
        let pids = self.pids();
        let running = || (0..pids.len()).filter(|host| pids[*host].is_some());
        let voters = count_voters(running().count()) as f64;
        let is_well = |host| {
            let status = self.operator.status(host);
            let found = self.metric(host, "weir_voters");
            status.is_ok_and(|status| status.is_in_force() && status.leader.is_some())
                && found.is_ok_and(|found| found == voters)
        };
        clock::wait_for("all hosts to have grants", SETTLED_WITHIN, || {
            running().all(is_well).then_some(())
        })
        .with_context(|| self.logs())
    }

    /// Returns the leader that the daemons report.
    pub fn leader(&self) -> Result<usize> {
        let leads = |host: &usize| {
            let leads = self.metric(*host, "weir_is_leader");
            leads.is_ok_and(|leads| leads > 0.0)
        };
        clock::wait_for("a leader", SETTLED_WITHIN, || {
            (0..self.plan.hosts.len()).find(leads)
        })
    }

    /// Waits until every daemon reports that it is connected to ZooKeeper, or that it is not.
    pub(crate) fn wait_for_zookeeper(&self, is_connected: bool) -> Result<()> {
        let wanted = f64::from(is_connected);
        let what = format!("every host to say that ZooKeeper is {wanted}");
        let is_so = |host| {
            let found = self.metric(host, "weir_zookeeper_connected");
            found.is_ok_and(|found| found == wanted)
        };
        let all = || (0..self.plan.hosts.len()).all(is_so).then_some(());
        clock::wait_for(&what, SETTLED_WITHIN, all)
    }

    /// Kills the daemon of a host with SIGKILL.
    pub(crate) fn kill(&mut self, host: usize) -> Result<()> {
        self.daemons[host]
            .kill()
            .with_context(|| self.plan.hosts[host].name.clone())
    }

    /// Starts the daemon of a host.
    pub(crate) fn start(&mut self, host: usize) -> Result<()> {
        self.daemons[host].start(&self.program, &self.plan.hosts[host])
    }

    /// Stops the daemon of a host without closing its connections.
    pub(crate) fn pause(&self, host: usize) -> Result<()> {
        self.daemons[host].signal(Signal::SIGSTOP)
    }

    /// Resumes a paused daemon.
    pub(crate) fn resume(&self, host: usize) -> Result<()> {
        self.daemons[host].signal(Signal::SIGCONT)
    }

    /// Returns a metric without labels from a host's daemon.
    pub(crate) fn metric(&self, host: usize, name: &str) -> Result<f64> {
        let namespace = &self.plan.hosts[host].namespace;
        let text = namespace.inside(|| daemon::metrics(daemon::ANSWER_WITHIN))??;
        let value = text
            .lines()
            .find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
        let value = value.with_context(|| format!("no metric {name} in:\n{text}"))?;
        Ok(value.trim().parse()?)
    }

    /// Returns true if a host's daemon is ready, which needs grants from a leader.
    pub(crate) fn has_grants(&self, host: usize) -> bool {
        let namespace = &self.plan.hosts[host].namespace;
        let page = namespace.inside(|| daemon::page("/readyz", daemon::ANSWER_WITHIN).ok());
        page.is_ok_and(|page| page.is_some_and(|page| page.split(' ').nth(1) == Some("200")))
    }

    /// Returns the log of a host's daemon, which all its runs share.
    pub(crate) fn log(&self, host: usize) -> Result<String> {
        let path = self.daemons[host].log();
        fs::read_to_string(&path).with_context(|| path.display().to_string())
    }

    /// Returns the process numbers of running daemons, by host.
    pub fn pids(&self) -> Vec<Option<u32>> {
        self.daemons.iter().map(Daemon::pid).collect()
    }

    /// Describes the first daemon that has exited unexpectedly; `None` if there is none.
    pub(crate) fn exited_daemon(&mut self) -> Option<String> {
        let hosts = self.plan.hosts.iter().zip(&mut self.daemons);
        hosts
            .filter_map(|(site, daemon)| {
                let how = daemon.ended()?;
                let log = log::tail(&daemon.log());
                Some(format!("the daemon of {} ended ({how})\n{log}", site.name))
            })
            .next()
    }

    /// Returns the last lines of the log of every daemon and gate.
    pub(crate) fn logs(&self) -> String {
        let logs = self.daemons.iter().map(Daemon::log);
        let logs = logs.chain(self.gates.iter().map(Gate::log));
        let logs = logs.map(|path| log::tail(&path));
        logs.collect::<Vec<_>>().join("\n")
    }

    /// Copies the logs of all daemons and servers to a directory.
    pub(crate) fn keep_logs(&self, directory: &Path) -> Result<()> {
        fs::create_dir_all(directory).with_context(|| directory.display().to_string())?;
        let hosts = self.plan.hosts.iter().zip(&self.daemons);
        let hosts = hosts.map(|(site, daemon)| (site, daemon.log()));
        let servers = self.plan.servers.iter().zip(self.ensemble.logs());
        for (site, log) in hosts.chain(servers) {
            let copy = directory.join(format!("{}.log", site.name));
            // A daemon that was never started has no log.
            if log.exists() {
                fs::copy(&log, &copy).with_context(|| copy.display().to_string())?;
            }
        }
        for (site, gate) in self.plan.hosts.iter().zip(&self.gates) {
            let copy = directory.join(format!("{}-gate.log", site.name));
            fs::copy(gate.log(), &copy).with_context(|| copy.display().to_string())?;
        }
        Ok(())
    }

    /// Keeps the fleet after the end of this process.
    pub(crate) fn stay(mut self) -> Result<Footprint> {
        let staying = Footprint {
            owner: None,
            ..self.footprint.clone()
        };
        staying.write()?;
        self.footprint.owner = None;
        Ok(staying)
    }
}

impl Drop for Fleet {
    fn drop(&mut self) {
        if self.footprint.owner.is_none() {
            return;
        }
        drop(self.packet_delay.take());
        for gate in &mut self.gates {
            let _killed = gate.end(Signal::SIGKILL);
        }
        for daemon in &mut self.daemons {
            // It may have been killed already.
            let _killed = daemon.kill();
        }
        if let Err(error) = self.footprint.remove() {
            eprintln!(
                "the fleet '{}' is not fully removed: {error:#}",
                self.plan.name
            );
            eprintln!("try `cargo xtask fleet down --name {}`", self.plan.name);
        }
    }
}
