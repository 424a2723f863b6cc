//! A fleet of hosts on loopback.

use std::{fs, sync::LazyLock, thread::available_parallelism};

use nix::sys::signal::Signal;
use serde_json::Value;
use tokio::sync::{Semaphore, SemaphorePermit};
use weir_testkit::{Node, Options, ZooKeeperServer};

use crate::gateway::support::{Backend, Gate, free_address, until};

const PARTITIONS: f64 = 256.0;
/// Maximum number of hosts for each CPU. Further tests wait. Unoptimised hosts under traffic need so much of a
/// busy machine that more of them miss their leases for as long as they run.
const MAX_HOSTS_PER_CPU: usize = 3;

static ROOM: LazyLock<Semaphore> = LazyLock::new(|| {
    Semaphore::new(MAX_HOSTS_PER_CPU * available_parallelism().map_or(1, usize::from))
});

pub(super) struct Fleet<const HOSTS: usize> {
    pub gates: [Gate; HOSTS],
    pub nodes: [Node; HOSTS],
    pub backend: Backend,
    _zookeeper: ZooKeeperServer,
    room: SemaphorePermit<'static>,
}

/// Prepares a gate beside a node.
pub(super) fn gate_beside(node: &Node) -> Gate {
    let gate = Gate::new("").without("requests");
    gate.set_text("node.socket", node.path("gate.sock").display())
        .set_text("peers.listen", free_address())
}

/// Starts ZooKeeper and nodes, and applies a requests file.
async fn nodes_with<const HOSTS: usize>(requests: &str) -> (ZooKeeperServer, [Node; HOSTS]) {
    let zookeeper = ZooKeeperServer::start(Options::default()).unwrap();
    let nodes: [Node; HOSTS] = Node::fleet(&zookeeper.connect_string());
    let file = nodes[0].path("edge.toml");
    fs::write(&file, requests).unwrap();
    let mut apply = nodes[0].weir(&["apply", file.to_str().unwrap()]);
    until("the file is applied", async || {
        apply.output().unwrap().status.success()
    })
    .await;
    (zookeeper, nodes)
}

impl<const HOSTS: usize> Fleet<HOSTS> {
    /// Starts the hosts with these limits on one route. `change` may add settings to each gate.
    pub(super) async fn start(limits: &str, change: impl Fn(Gate) -> Gate) -> Self {
        Self::start_with(limits, |gate, _| change(gate)).await
    }

    /// Like [`Fleet::start`], for settings that depend on the gate's node.
    pub(super) async fn start_with(limits: &str, change: impl Fn(Gate, &Node) -> Gate) -> Self {
        const { assert!(HOSTS <= MAX_HOSTS_PER_CPU) };
        let room = ROOM.acquire_many(HOSTS as u32).await.unwrap();
        let backend = Backend::echo().await;
        let (zookeeper, nodes) = nodes_with(&backend.requests(limits)).await;
        let mut gates = nodes.each_ref().map(|node| change(gate_beside(node), node));
        gates.iter_mut().for_each(Gate::spawn);
        for gate in &mut gates {
            ready(gate).await;
        }
        let fleet = Self {
            gates,
            nodes,
            backend,
            _zookeeper: zookeeper,
            room,
        };
        fleet.settled(0..HOSTS).await;
        fleet
    }

    /// Replaces ZooKeeper and the nodes by empty ones, and gives each stopped gate the node of the host before it.
    pub(super) async fn begin_anew(self, limits: &str) -> Self {
        drop((self.nodes, self._zookeeper));
        let (zookeeper, nodes) = nodes_with(&self.backend.requests(limits)).await;
        let mut sockets = nodes.each_ref().map(|node| node.path("gate.sock"));
        sockets.rotate_right(1);
        let mut sockets = sockets.iter();
        let beside = |gate: Gate| gate.set_text("node.socket", sockets.next().unwrap().display());
        Self {
            gates: self.gates.map(beside),
            nodes,
            backend: self.backend,
            _zookeeper: zookeeper,
            room: self.room,
        }
    }

    /// Runs `weir --json` on a host, and returns its output. It must succeed.
    pub(super) fn weir(&self, host: usize, arguments: &[&str]) -> Value {
        let output = self.nodes[host]
            .weir(arguments)
            .arg("--json")
            .output()
            .unwrap();
        assert!(output.status.success(), "{arguments:?}: {output:?}");
        serde_json::from_slice(&output.stdout).unwrap()
    }

    /// Applies a requests file, and waits until all gates have it.
    pub(super) async fn apply(&self, requests: &str) {
        const VERSION: &str = "weir_requests_version";
        let before = self.gates[0].metric(VERSION).await;
        let file = self.gates[0].write("applied.toml", requests);
        self.weir(0, &["apply", file.to_str().unwrap()]);
        for gate in &self.gates {
            gate.metric_reaches(VERSION, before + 1.0).await;
        }
    }

    /// Returns a metric of an experiment in its two arms, as of the leader's last look.
    pub(super) fn counted(&self, host: usize, experiment: &str, metric: &str) -> Option<[f64; 2]> {
        let shown = self.weir(host, &["experiment", experiment]);
        let rows = shown["report"]["arms"][0]["rows"].as_array()?;
        let row = rows.iter().find(|row| row["metric"] == metric)?;
        serde_json::from_value(row["values"].clone()).unwrap()
    }

    /// Returns the sum of a metric over some hosts.
    pub(super) async fn sum(&self, hosts: impl IntoIterator<Item = usize>, metric: &str) -> f64 {
        let mut sum = 0.0;
        for host in hosts {
            sum += self.gates[host].metric(metric).await;
        }
        sum
    }

    /// Waits until these hosts own all partitions, each with a backup if there is a host for it.
    pub(super) async fn settled(&self, hosts: impl IntoIterator<Item = usize>) {
        let hosts: Vec<usize> = hosts.into_iter().collect();
        let sum = async |metric| self.sum(hosts.iter().copied(), metric).await;
        until("all partitions have an owner and a backup", async || {
            sum("weir_partitions_owned").await == PARTITIONS
                && (hosts.len() == 1 || sum("weir_partitions_without_backup").await == 0.0)
        })
        .await;
    }

    /// Waits until one host owns all partitions.
    pub(super) async fn owned_by(&self, host: usize) {
        self.gates[host]
            .metric_reaches("weir_partitions_owned", PARTITIONS)
            .await;
    }

    /// Returns the host that admits a request without asking another. No other client may send meanwhile.
    pub(super) async fn owner_of_only_key(&self) -> usize {
        let mut owner = 0;
        until("a gate owns the key", async || {
            owner = (owner + 1) % HOSTS;
            let gate = &self.gates[owner];
            let asked = async || gate.metric("weir_peer_requests_total").await;
            let before = asked().await;
            gate.get("/", &[]).await.status == 200 && asked().await == before
        })
        .await;
        owner
    }

    /// Ends a gate with a signal.
    pub(super) async fn stop(&mut self, host: usize, signal: Signal) {
        self.gates[host].signal(signal);
        self.gates[host].ended().await;
    }

    /// Starts a gate again, with its state directory.
    pub(super) async fn start_again(&mut self, host: usize) {
        self.gates[host].spawn();
        ready(&mut self.gates[host]).await;
    }
}

pub(super) async fn ready(gate: &mut Gate) {
    gate.serving().await;
    until("the gate is ready", async || {
        gate.page("/readyz").await.status == 200
    })
    .await;
}
