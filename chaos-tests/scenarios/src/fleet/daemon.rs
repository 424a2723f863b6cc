//! The daemon `weir-node` of a host.

use std::{
    collections::BTreeMap,
    fs::{self},
    io::{Read as _, Write as _},
    net::{Ipv4Addr, SocketAddr, TcpStream},
    os::unix::process::CommandExt as _,
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
    time::Duration,
};

use anyhow::{Context as _, Result, ensure};
use nix::{
    sys::signal::{Signal, kill},
    unistd::Pid,
};

use super::{
    footprint::Footprint,
    log,
    plan::{GRPC_PORT, INTERFACE, MANAGEMENT, PEERS_PORT, Plan, Site, ZOOKEEPER_PORT},
    timing::Timing,
};
use crate::process;

/// Source of random identities in the kernel.
const RANDOM_UUID: &str = "/proc/sys/kernel/random/uuid";
/// Time for a daemon to stop.
const STOPPED_WITHIN: Duration = Duration::from_secs(5);
/// Port of the nodes' metrics, on the loopback interface of each host.
const METRICS_PORT: u16 = 9600;
/// Timeout for an answer of a daemon.
pub(crate) const ANSWER_WITHIN: Duration = Duration::from_secs(3);

/// The variable with the file of the secret.
pub(crate) const SECRET_FILE: &str = "WEIR_SECRET_FILE";
/// The variable that lets a program work with those that have no secret.
pub(crate) const INSECURE: &str = "WEIR_INSECURE";

/// Returns the metrics of the daemon in the current network namespace.
pub(crate) fn metrics(within: Duration) -> Result<String> {
    page("/metrics", within)
}

/// Returns a page of that daemon, with the head of the response.
pub(super) fn page(path: &str, within: Duration) -> Result<String> {
    let server = SocketAddr::from((Ipv4Addr::LOCALHOST, METRICS_PORT));
    let mut stream = TcpStream::connect_timeout(&server, within)?;
    stream.set_read_timeout(Some(within))?;
    stream.write_all(format!("GET {path} HTTP/1.0\r\n\r\n").as_bytes())?;
    let mut answer = String::new();
    stream.read_to_string(&mut answer)?;
    Ok(answer)
}

/// A host's daemon: its files, and its process while it runs.
#[derive(Debug)]
pub(crate) struct Daemon {
    directory: PathBuf,
    /// The program of an earlier version, until the daemon is upgraded.
    pub(super) former: Option<PathBuf>,
    environment: BTreeMap<String, String>,
    child: Option<Child>,
}

impl Daemon {
    /// Returns the daemon of `site` without writing any file.
    pub(crate) fn of(footprint: &Footprint, site: &Site) -> Self {
        Self {
            directory: footprint.directory().join(&site.name),
            former: None,
            environment: BTreeMap::new(),
            child: None,
        }
    }

    /// Runs the program of an earlier version until the upgrade. The secret and the first round's variable are in
    /// the environment, since that program may refuse their keys in its file.
    pub(super) fn begin_with(&mut self, former: &Path, secret_file: &Path) {
        self.former = Some(former.to_owned());
        self.set_environment(SECRET_FILE, secret_file.display().to_string());
        self.set_environment(INSECURE, "true".to_owned());
    }

    /// Writes the configuration.
    pub(crate) fn configure(
        &self,
        plan: &Plan,
        footprint: &Footprint,
        site: &Site,
        timing: &Timing,
    ) -> Result<()> {
        fs::create_dir_all(&self.directory)?;
        let servers: Vec<String> = plan
            .zookeeper_addresses()
            .map(|host| format!("{host}:{ZOOKEEPER_PORT}"))
            .collect();
        let bpffs = footprint.bpffs().join(&site.name);
        fs::create_dir_all(&bpffs).with_context(|| bpffs.display().to_string())?;
        let secret = match self.former {
            Some(_) => String::new(),
            None => format!("secret_file = \"{}\"\n", footprint.secret_file().display()),
        };
        let text = format!(
            r#"{secret}fleet = "{fleet}"
interfaces = ["{INTERFACE}"]
state_dir = "{state}"
management = [{{ ports = [22, {ZOOKEEPER_PORT}, {GRPC_PORT}, {PEERS_PORT}], from = ["{MANAGEMENT}"] }}]

[node]
id = "{id}"
name = "{name}"

[admin]
socket = "{socket}"

[zookeeper]
servers = "{servers}"
session_timeout = "{session}ms"

[grpc]
listen = "{address}:{GRPC_PORT}"
advertise = "{address}:{GRPC_PORT}"

[timing]
tick = "{tick}ms"
lease = "{lease}ms"

[xdp]
mode = "native"
bpffs = "{bpffs}"

[http]
listen = "127.0.0.1:{METRICS_PORT}"
"#,
            fleet = plan.name,
            state = self.state().display(),
            id = fs::read_to_string(RANDOM_UUID).context(RANDOM_UUID)?.trim(),
            name = site.name,
            socket = self.socket().display(),
            servers = servers.join(","),
            session = timing.session.as_millis(),
            address = site.v4(),
            tick = timing.tick.as_millis(),
            lease = timing.lease.as_millis(),
            bpffs = bpffs.display(),
        );
        fs::create_dir_all(self.state())?;
        fs::write(self.configuration(), text)?;
        Ok(())
    }

    /// Adds an environment variable for later starts.
    pub(super) fn set_environment(&mut self, name: &str, value: String) {
        self.environment.insert(name.to_owned(), value);
    }

    /// Removes an environment variable for later starts.
    pub(super) fn remove_environment(&mut self, name: &str) {
        self.environment.remove(name);
    }

    /// Returns a command in the host's namespace, with the daemon's node file and environment.
    pub(super) fn command(&self, program: &Path, site: &Site) -> Command {
        let mut command = site.namespace.command(program);
        command.arg("--config").arg(self.configuration());
        command.envs(&self.environment);
        command
    }

    /// Returns the directory of its files.
    pub(super) fn directory(&self) -> &Path {
        &self.directory
    }

    /// Starts the daemon in the host's namespace. Later failures show in the log.
    pub(crate) fn start(&mut self, program: &Path, site: &Site) -> Result<()> {
        let program = self.former.as_deref().unwrap_or(program);
        let log = log::open(&self.log())?;
        let child = self
            .command(program, site)
            .process_group(0)
            .stdin(Stdio::null())
            .stdout(log.try_clone()?)
            .stderr(log)
            .spawn()
            .with_context(|| format!("cannot start {}", program.display()))?;
        self.child = Some(child);
        Ok(())
    }

    /// Kills the daemon with SIGKILL.
    pub(crate) fn kill(&mut self) -> Result<()> {
        let mut child = self.child.take().context("the daemon does not run")?;
        child.kill().context("the daemon has exited")?;
        child.wait()?;
        Ok(())
    }

    /// Stops the daemon as an init system does, and waits until it has exited.
    pub(crate) fn stop(&mut self) -> Result<()> {
        let mut child = self.child.take().context("the daemon does not run")?;
        ensure!(
            process::end(&mut child, Signal::SIGTERM, STOPPED_WITHIN),
            "the daemon did not stop within {STOPPED_WITHIN:?}"
        );
        Ok(())
    }

    /// Sends a signal to the daemon.
    pub(crate) fn signal(&self, signal: Signal) -> Result<()> {
        let child = self.child.as_ref().context("the daemon does not run")?;
        Ok(kill(Pid::from_raw(i32::try_from(child.id())?), signal)?)
    }

    /// Returns the exit status if the daemon was started and exited by itself.
    pub(crate) fn ended(&mut self) -> Option<String> {
        let status = self.child.as_mut()?.try_wait().ok()??;
        Some(status.to_string())
    }

    /// Returns the process number while the daemon runs.
    pub(crate) fn pid(&self) -> Option<u32> {
        self.child.as_ref().map(Child::id)
    }

    /// Returns its state directory.
    pub(super) fn state(&self) -> PathBuf {
        self.directory.join("state")
    }

    /// Returns the socket for `weir`.
    pub(crate) fn socket(&self) -> PathBuf {
        self.directory.join("node.sock")
    }

    /// Returns the configuration file.
    pub(crate) fn configuration(&self) -> PathBuf {
        self.directory.join("node.toml")
    }

    /// Returns the log file, which all runs of the daemon share.
    pub(crate) fn log(&self) -> PathBuf {
        self.directory.join("log")
    }
}
