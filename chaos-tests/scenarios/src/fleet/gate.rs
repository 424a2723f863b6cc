//! The gateway `weir-gate` of a host.

use std::{
    fs,
    os::unix::process::CommandExt as _,
    path::{Path, PathBuf},
    process::{Child, Stdio},
    time::Duration,
};

use anyhow::{Context as _, Result, ensure};
use nix::sys::signal::Signal;

use super::{
    log,
    plan::{GATE_PORT, PEERS_PORT, Site},
};
use crate::process;

/// Time for a gate to hand its partitions over and to stop.
const STOPPED_WITHIN: Duration = Duration::from_secs(20);

/// A host's gate: its files, and its process while it runs.
#[derive(Debug)]
pub(super) struct Gate {
    /// The directory of the host's daemon.
    directory: PathBuf,
    child: Option<Child>,
}

impl Gate {
    /// Writes the gate file that takes customers' addresses from `client`.
    pub(super) fn configure(directory: &Path, site: &Site, client: &Site) -> Result<Self> {
        let gate = Self {
            directory: directory.to_owned(),
            child: None,
        };
        let text = format!(
            r#"workers = 1
state_dir = "{state}"
[http]
listen = "{address}:{GATE_PORT}"
[client]
trusted_proxies = ["{client}/32"]
[peers]
listen = "{address}:{PEERS_PORT}"
[node]
socket = "{socket}"
"#,
            state = gate.state().display(),
            address = site.v4(),
            client = client.v4(),
            socket = directory.join("gate.sock").display(),
        );
        fs::write(gate.configuration(), text)?;
        Ok(gate)
    }

    /// Returns the gate file.
    pub(super) fn configuration(&self) -> PathBuf {
        self.directory.join("gate.toml")
    }

    /// Returns its state directory.
    pub(super) fn state(&self) -> PathBuf {
        self.directory.join("gate-state")
    }

    /// Returns the process number while the gate runs.
    pub(super) fn pid(&self) -> Option<u32> {
        self.child.as_ref().map(Child::id)
    }

    /// Returns the log file, which all runs of the gate share.
    pub(super) fn log(&self) -> PathBuf {
        self.directory.join("gate.log")
    }

    /// Starts the gate in the host's namespace. Later failures show in the log.
    pub(super) fn start(&mut self, program: &Path, site: &Site) -> Result<()> {
        fs::create_dir_all(self.state())?;
        let log = log::open(&self.log())?;
        let child = site
            .namespace
            .command(program)
            .arg("--config")
            .arg(self.configuration())
            .process_group(0)
            .stdin(Stdio::null())
            .stdout(log.try_clone()?)
            .stderr(log)
            .spawn()
            .with_context(|| format!("cannot start {}", program.display()))?;
        self.child = Some(child);
        Ok(())
    }

    /// Copies a program to the host, and returns its path. A gate that starts from there reloads the latest copy.
    pub(super) fn install(&self, program: &Path) -> Result<PathBuf> {
        let path = self.directory.join("weir-gate");
        let next = path.with_extension("new");
        fs::copy(program, &next).with_context(|| program.display().to_string())?;
        fs::rename(&next, &path)?;
        Ok(path)
    }

    /// Replaces the installed program, and reloads the gate. Its old process exits once the new one serves.
    pub(super) fn reload(&mut self, program: &Path) -> Result<()> {
        self.install(program)?;
        self.end(Signal::SIGHUP)
    }

    /// Sends a signal to the gate, if it runs, and waits until it has exited.
    pub(super) fn end(&mut self, signal: Signal) -> Result<()> {
        if let Some(mut child) = self.child.take() {
            let has_ended = process::end(&mut child, signal, STOPPED_WITHIN);
            ensure!(has_ended, "the gate did not stop within {STOPPED_WITHIN:?}");
        }
        Ok(())
    }
}
