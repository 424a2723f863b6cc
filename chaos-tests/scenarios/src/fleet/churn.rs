//! Hosts that come and go, and lose their state.

use std::{
    fs, io,
    path::{Path, PathBuf},
    thread,
    time::Duration,
};

use anyhow::{Context as _, Result};
use nix::sys::signal::Signal;
use weir_reference::rng::Rng;

use super::{NetworkFault, NetworkFaultKind, running::Fleet};
use crate::clock;

/// Time for a new host to join and get its grants.
const READY_WITHIN: Duration = Duration::from_secs(20);
/// Maximum delay between hosts that stop or start together.
const MAX_SPREAD_MS: u64 = 300;

impl Fleet {
    /// Returns a program of the same build as a host's daemon. The names of an earlier build may end with its commit.
    pub(crate) fn program_of(&self, host: usize, program: &str) -> PathBuf {
        let former = self.daemons[host].former.as_deref();
        let daemon = former.unwrap_or(self.operator.daemon());
        let name = daemon.file_name().unwrap_or_default().to_string_lossy();
        daemon.with_file_name(name.replacen("weir-node", program, 1))
    }

    /// Starts the gate of a host, if the fleet has gates.
    pub(super) fn start_gate(&mut self, host: usize) -> Result<()> {
        let mut program = self.program_of(host, "weir-gate");
        let Some(gate) = self.gates.get_mut(host) else {
            return Ok(());
        };
        if self.daemons[host].former.is_some() {
            program = gate.install(&program)?;
        }
        gate.start(&program, &self.plan.hosts[host])
    }

    /// Ends the gate of a host, if the fleet has gates.
    pub(super) fn end_gate(&mut self, host: usize, signal: Signal) -> Result<()> {
        let gate = self.gates.get_mut(host);
        gate.map_or(Ok(()), |gate| gate.end(signal))
    }

    /// Boots a host without power with a new identity and an empty disk. It has no limits at first, so it gets the
    /// flood only when it is ready, as from a load balancer.
    pub(crate) fn boot_successor(&mut self, host: usize) -> Result<()> {
        self.renew(host)?;
        let held = self.network.add_faults(vec![NetworkFault {
            from: Vec::new(),
            to: vec![self.plan.hosts[host].v4()],
            how: NetworkFaultKind::HoldFlood,
        }])?;
        self.boot(host)?;
        let is_ready = || self.has_grants(host).then_some(());
        clock::wait_for("a new host to be ready", READY_WITHIN, is_ready)
            .with_context(|| self.logs())?;
        self.network.remove_faults(held)
    }

    fn renew(&mut self, host: usize) -> Result<()> {
        let (daemon, site) = (&self.daemons[host], &self.plan.hosts[host]);
        fs::remove_dir_all(daemon.state())?;
        if let Some(gate) = self.gates.get(host) {
            fs::remove_dir_all(gate.state())?;
        }
        daemon.configure(&self.plan, &self.footprint, site, &self.timing)
    }

    /// Stops gate and daemon of all hosts as their service managers do, at nearly the same time.
    pub(crate) fn stop_all(&mut self) -> Result<()> {
        let mut rng = Rng::new(clock::this_bin());
        let mut gates = self.gates.iter_mut();
        thread::scope(|scope| {
            let stops: Vec<_> = (self.daemons.iter_mut())
                .map(|daemon| {
                    let (gate, delay) = (gates.next(), rng.up_to_ms(MAX_SPREAD_MS));
                    scope.spawn(move || {
                        thread::sleep(delay);
                        gate.map_or(Ok(()), |gate| gate.end(Signal::SIGTERM))?;
                        daemon.stop()
                    })
                })
                .collect();
            let mut stops = stops.into_iter();
            stops.try_for_each(|stop| stop.join().expect("a stop does not panic"))
        })
    }

    /// Starts daemon and gate of all hosts, in any order and with small delays.
    pub(crate) fn start_all(&mut self) -> Result<()> {
        let mut rng = Rng::new(clock::this_bin());
        let mut hosts: Vec<usize> = (0..self.daemons.len()).collect();
        while !hosts.is_empty() {
            let host = hosts.swap_remove(rng.index(hosts.len()));
            self.start_with_gate(host)?;
            let most = [0, MAX_SPREAD_MS / 3][rng.index(2)];
            thread::sleep(Duration::from_millis(rng.below(most + 1)));
        }
        Ok(())
    }

    /// Starts daemon and gate of a host.
    pub(crate) fn start_with_gate(&mut self, host: usize) -> Result<()> {
        self.start(host)?;
        self.start_gate(host)
    }

    /// Kills daemon and gate of a host, and damages each file in their state directories.
    pub(crate) fn damage_state(
        &mut self,
        host: usize,
        damage: fn(&Path) -> io::Result<()>,
    ) -> Result<()> {
        self.end_gate(host, Signal::SIGKILL)?;
        self.kill(host)?;
        for_each_file(&self.daemons[host].state(), damage)?;
        let gate = self.gates.get(host);
        gate.map_or(Ok(()), |gate| for_each_file(&gate.state(), damage))
    }
}

fn for_each_file(directory: &Path, change: fn(&Path) -> io::Result<()>) -> Result<()> {
    for entry in fs::read_dir(directory).with_context(|| directory.display().to_string())? {
        let path = entry?.path();
        if path.is_dir() {
            for_each_file(&path, change)?;
        } else if path.is_file() {
            change(&path)?;
        }
    }
    Ok(())
}
