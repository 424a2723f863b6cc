//! Containers of `deploy/compose/compose.yaml`.

use std::{
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
    time::Duration,
};

use anyhow::{Context as _, Result};

use super::engine::Engine;
use crate::{clock, command, fleet::FleetStatus, namespace::Namespace};

/// Services that run the daemons.
pub(super) const NODES: [&str; 3] = ["node1", "node2", "node3"];
/// Containers that own the hosts' interfaces.
const HOSTS: [&str; 3] = ["host1", "host2", "host3"];
/// Compose project, with a name that other clusters are unlikely to have.
const PROJECT: &str = "weir-compose-test";
/// Time for the ZooKeeper servers to connect, the daemons to attach and a leader to be elected.
const FORMING: Duration = Duration::from_secs(90);

/// The running cluster. Dropping it removes containers and volumes.
#[derive(Debug)]
pub(super) struct Cluster<'a> {
    engine: &'a Engine,
    directory: PathBuf,
}

impl<'a> Cluster<'a> {
    /// Starts the cluster, and waits for a leader and three members.
    pub(super) fn up(engine: &'a Engine, repository: &Path) -> Result<Self> {
        let cluster = Self {
            engine,
            directory: repository.join("deploy/compose"),
        };
        // An interrupted run may have left containers.
        cluster.down();
        command::run(cluster.compose().args(["up", "--detach", "--no-build"]))?;
        clock::wait_for("three members and a leader", FORMING, || {
            let status = cluster.status().ok()?;
            (status.leader.is_some() && status.live() == NODES.len()).then_some(())
        })
        .with_context(|| cluster.logs())?;
        Ok(cluster)
    }

    fn down(&self) {
        let _removed = command::run(self.compose().args(["down", "--volumes", "--timeout", "2"]));
    }

    fn compose(&self) -> Command {
        let mut compose = self.engine.compose();
        compose
            .args(["--project-name", PROJECT, "--file"])
            .arg(self.directory.join("compose.yaml"))
            .current_dir(&self.directory);
        compose
    }

    /// Runs a command in a container, without a terminal.
    fn exec(&self, service: &str, words: &[&str]) -> Result<String> {
        command::run(self.compose().args(["exec", "-T", service]).args(words))
    }

    fn status(&self) -> Result<FleetStatus> {
        let words = |node| ["exec", "-T", node, "weir", "status", "--json"];
        let answers = NODES
            .iter()
            .map(|node| command::report(self.compose().args(words(*node))));
        let answer = answers.filter_map(Result::ok).next();
        let answer = answer.context("no daemon answered")?;
        Ok(serde_json::from_str(&answer)?)
    }

    /// Returns the node that leads.
    pub(super) fn leader(&self) -> Result<String> {
        Ok(self.status()?.leader.context("no daemon leads")?.name)
    }

    /// Applies the limits file in the containers.
    pub(super) fn apply(&self) -> Result<()> {
        self.exec("node1", &["weir", "apply", "/etc/weir/limits.toml"])
            .map(drop)
    }

    /// Applies the requests file, and waits until all gates are ready.
    pub(super) fn apply_requests(&self) -> Result<()> {
        self.exec("node1", &["weir", "apply", "/etc/weir/edge.toml"])?;
        clock::wait_for("three ready gates", FORMING, || {
            (self.query("weir_gate_ready == 1").ok()? == NODES.len()).then_some(())
        })
        .with_context(|| self.logs())
    }

    /// Sends one request to each of these hosts, and returns the number of answers with 200.
    pub(super) fn admitted_requests(&self, hosts: &[&str]) -> Result<usize> {
        let mut compose = self.compose();
        let statuses = command::run(compose.args(["run", "--rm", "-T", "requests"]).args(hosts))?;
        Ok(statuses.matches(" 200").count())
    }

    /// Returns the network namespaces of the three hosts.
    pub(super) fn hosts(&self) -> Result<Vec<Namespace>> {
        HOSTS
            .iter()
            .map(|host| {
                let id = self.container(host)?;
                let format = ["inspect", "--format", "{{.State.Pid}}", &id];
                let pid = command::run(self.engine.docker().args(format))?;
                let pid = pid.trim().parse();
                let pid = pid.with_context(|| format!("{host} has no process"))?;
                Ok(Namespace::of_process(*host, pid))
            })
            .collect()
    }

    fn container(&self, service: &str) -> Result<String> {
        let id = command::run(self.compose().args(["ps", "--quiet", service]))?;
        Ok(id.trim().to_owned())
    }

    /// Kills a container, which is not restarted automatically.
    pub(super) fn kill(&self, service: &str) -> Result<()> {
        command::run(self.compose().args(["kill", service])).map(drop)
    }

    /// Starts a container that has exited.
    pub(super) fn start(&self, service: &str) -> Result<()> {
        command::run(self.compose().args(["start", service])).map(drop)
    }

    /// Sends datagrams from the traffic container for `seconds`.
    pub(super) fn flood(&self, seconds: u64, rates: &[(&str, u64)]) -> Result<Child> {
        let mut compose = self.compose();
        compose.args(["run", "--rm", "-T", "traffic", "--seconds"]);
        compose.arg(seconds.to_string());
        for (node, rate) in rates {
            compose.arg(format!("{node}={rate}"));
        }
        compose
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()
            .context("cannot start the traffic container")
    }

    /// Returns the number of series that Prometheus returns for an expression.
    pub(super) fn query(&self, expression: &str) -> Result<usize> {
        let address = "http://127.0.0.1:9090";
        let words = ["promtool", "query", "instant", address, expression];
        let found = self.exec("prometheus", &words)?;
        Ok(found.lines().filter(|line| line.contains("=>")).count())
    }

    fn logs(&self) -> String {
        let logs = command::run(self.compose().args(["logs", "--no-color", "--tail", "20"]));
        logs.unwrap_or_else(|error| error.to_string())
    }
}

impl Drop for Cluster<'_> {
    fn drop(&mut self) {
        self.down();
    }
}
