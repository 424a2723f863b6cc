//! A fleet of hosts on loopback.

use std::fs;

use nix::sys::signal::Signal;
use weir_coord::testing::{Node, Options, ZooKeeperServer};

use crate::support::{Backend, Gate, free_address, until};

const PARTITIONS: f64 = 256.0;

pub(super) struct Fleet<const HOSTS: usize> {
    pub gates: [Gate; HOSTS],
    pub nodes: [Node; HOSTS],
    pub backend: Backend,
    _zookeeper: ZooKeeperServer,
}

/// Prepares a gate beside a node.
pub(super) fn gate_beside(node: &Node) -> Gate {
    let gate = Gate::new("").without("requests");
    let state = gate.directory().join("state");
    gate.set_text("node.socket", node.path("gate.sock").display())
        .set_text("state_dir", state.display())
        .set_text("peers.listen", free_address())
}

impl<const HOSTS: usize> Fleet<HOSTS> {
    /// Starts the hosts with these limits on one route. `change` may add settings to each gate.
    pub(super) async fn start(limits: &str, change: impl Fn(Gate) -> Gate) -> Self {
        let zookeeper = ZooKeeperServer::start(Options::default()).unwrap();
        let nodes: [Node; HOSTS] = Node::fleet(&zookeeper.connect_string());
        let backend = Backend::echo().await;
        let file = nodes[0].path("edge.toml");
        fs::write(&file, backend.requests(limits)).unwrap();
        let mut apply = nodes[0].weir(&["apply", file.to_str().unwrap()]);
        until("the file is applied", async || {
            apply.output().unwrap().status.success()
        })
        .await;
        let mut gates = nodes.each_ref().map(|node| change(gate_beside(node)));
        gates.iter_mut().for_each(Gate::spawn);
        for gate in &mut gates {
            ready(gate).await;
        }
        let fleet = Self {
            gates,
            nodes,
            backend,
            _zookeeper: zookeeper,
        };
        fleet.settled(0..HOSTS).await;
        fleet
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
