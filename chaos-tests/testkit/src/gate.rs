//! A `weir-gate` on loopback, alone or beside a node.

use std::{
    net::{Ipv4Addr, SocketAddr},
    path::{Path, PathBuf},
    process::Command,
};

use tempfile::TempDir;

use crate::{GateLauncher, Node, Process, free_port, http, program, wait_until};

/// A gate whose ports and state directory outlast its process.
#[derive(Debug)]
pub struct Gate {
    /// The process of the last start.
    pub process: Process,
    /// The port for the requests of clients.
    pub proxy: SocketAddr,
    /// The port for calls in the Redis protocol.
    pub redis: SocketAddr,
    /// The port for calls over HTTP.
    pub http: SocketAddr,
    /// The port for metrics, health and the console.
    pub admin: SocketAddr,
    launcher: GateLauncher,
    directory: TempDir,
}

impl Gate {
    /// Starts a gate, and does not wait. `configure` names its requests file or its node.
    pub fn start(configure: impl FnOnce(&mut GateLauncher)) -> Self {
        let directory = TempDir::with_prefix("weir-gate-").expect("a directory");
        let [proxy, admin, redis, http] = std::array::from_fn(|_| free_address());
        let mut launcher = GateLauncher::new(directory.path(), proxy, admin);
        launcher.set_text("api.redis", &redis.to_string());
        launcher.set_text("api.http", &http.to_string());
        configure(&mut launcher);
        Self {
            process: launcher.start(&[]),
            redis,
            proxy,
            http,
            admin,
            launcher,
            directory,
        }
    }

    /// Starts a gate without a node, whose requests file is `edge.toml` in its directory, and waits until it is ready.
    pub fn alone(requests: &str, configure: impl FnOnce(&mut GateLauncher)) -> Self {
        let mut gate = Self::start(|launcher| {
            launcher.set_requests(requests);
            configure(launcher);
        });
        gate.wait_until_ready();
        gate
    }

    /// Returns the command `weir` with these arguments, for a gate without a node.
    pub fn weir(&self, arguments: &[&str]) -> Command {
        let mut weir = Command::new(program("weir"));
        weir.env("WEIR_ADDRESS", self.path("weir-gate.sock"))
            .current_dir(&self.directory)
            .args(arguments);
        weir
    }

    /// Kills the gate if it runs, starts it again, and waits until it is ready.
    pub fn restart(&mut self) {
        self.restart_within(&[]);
    }

    /// Restarts the gate as the child of a command.
    pub fn restart_within(&mut self, wrapper: &[&str]) {
        self.process.kill();
        self.process = self.launcher.start(wrapper);
        self.wait_until_ready();
    }

    /// Restarts a gate that may not become ready, such as one whose node is down.
    pub fn restart_without_waiting(&mut self) {
        self.process.kill();
        self.process = self.launcher.start(&[]);
    }

    /// Starts the gate of a node, and does not wait.
    pub fn beside(node: &Node, configure: impl FnOnce(&mut GateLauncher)) -> Self {
        Self::start(|launcher| {
            launcher.set_path("node.socket", &node.path("gate.sock"));
            launcher.set_text("peers.listen", &free_address().to_string());
            configure(launcher);
        })
    }

    /// Returns the directory of the gate's files.
    pub fn directory(&self) -> &Path {
        self.directory.path()
    }

    /// Returns a path in the gate's directory.
    pub fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    /// Waits until the gate has a policy, and can count.
    pub fn wait_until_ready(&mut self) {
        wait_until("the gate is ready", || {
            assert_eq!(self.process.exit_status(), None, "the gate has ended");
            http::get(self.admin, "/readyz", "").is_ok_and(|response| response.status == 200)
        });
    }

    /// Returns a metric that is a whole number, summed over its labels unless the name has some. The gate must run.
    pub fn metric(&self, name: &str) -> u64 {
        read_metric(self.admin, name)
    }
}

/// Returns [`Gate::metric`] of the gate with this admin port.
pub(crate) fn read_metric(admin: SocketAddr, name: &str) -> u64 {
    let page = http::get(admin, "/metrics", "").expect("the gate's metrics");
    let value = |line: &str| {
        let (series, value) = line.rsplit_once(' ')?;
        let is_wanted = series == name || series.split('{').next() == Some(name);
        is_wanted.then(|| value.parse::<u64>().expect("a whole number"))
    };
    let sum = page
        .body
        .lines()
        .filter_map(value)
        .reduce(|sum, value| sum + value);
    sum.unwrap_or_else(|| panic!("no {name} in:\n{page}"))
}

fn free_address() -> SocketAddr {
    (Ipv4Addr::LOCALHOST, free_port().expect("a port")).into()
}
