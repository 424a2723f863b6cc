//! A fleet on loopback.

use std::{fs, net::SocketAddr};

use crate::{
    Gate, GateLauncher, Node, Options, Ran, ZooKeeperServer, gate::read_metric, room::Room,
    wait_until,
};

/// The number of partitions that the gates of a fleet share.
pub const PARTITIONS: u64 = 256;

/// A started gate in a [`Fleet`]. The tests of `weir-gate` have a type of their own, with asynchronous clients.
pub trait FleetGate {
    /// Returns the port for metrics and health.
    fn admin(&self) -> SocketAddr;

    /// Waits until the gate has a policy, and can count.
    fn wait_until_ready(&mut self);
}

impl FleetGate for Gate {
    fn admin(&self) -> SocketAddr {
        self.admin
    }

    fn wait_until_ready(&mut self) {
        Gate::wait_until_ready(self);
    }
}

/// ZooKeeper, and nodes with a gate each. All end when this is dropped.
///
/// A new fleet waits while the fleets of other tests in this process fill the machine.
#[derive(Debug)]
pub struct Fleet<const HOSTS: usize = 3, G = Gate> {
    /// The gates, in the order of their nodes.
    pub gates: [G; HOSTS],
    /// The nodes.
    pub nodes: [Node; HOSTS],
    /// The only server.
    pub zookeeper: ZooKeeperServer,
    /// The last field, so that it is released after all processes have ended.
    room: Room,
}

impl Fleet {
    /// Starts three hosts with a requests file, and waits until it has settled. `configure` may add settings to
    /// each gate.
    pub fn start(requests: &str, configure: impl Fn(&mut GateLauncher)) -> Self {
        Self::of_size(requests, configure)
    }
}

impl<const HOSTS: usize> Fleet<HOSTS> {
    /// Starts up to three hosts, as [`Fleet::start`] does.
    pub fn of_size(requests: &str, configure: impl Fn(&mut GateLauncher)) -> Self {
        Self::with_gates(requests, "", |node| Gate::beside(node, &configure))
    }
}

impl<const HOSTS: usize, G: FleetGate> Fleet<HOSTS, G> {
    /// Starts a fleet as [`Fleet::of_size`] does, with `tables` at the end of each node file. `start_gate` starts the
    /// gate beside a node, and need not wait.
    pub fn with_gates(requests: &str, tables: &str, start_gate: impl FnMut(&Node) -> G) -> Self {
        let room = Room::reserve::<HOSTS>();
        let (zookeeper, nodes) = start_nodes(requests, tables);
        let mut gates = nodes.each_ref().map(start_gate);
        gates.iter_mut().for_each(G::wait_until_ready);
        let fleet = Self {
            gates,
            nodes,
            zookeeper,
            room,
        };
        fleet.wait_until_settled();
        fleet
    }

    /// Replaces ZooKeeper and the nodes by new ones that have only this requests file. The settings of the gates
    /// still name the former nodes.
    #[must_use]
    pub fn with_new_nodes(self, requests: &str) -> Self {
        drop((self.nodes, self.zookeeper));
        let (zookeeper, nodes) = start_nodes(requests, "");
        Self {
            gates: self.gates,
            nodes,
            zookeeper,
            room: self.room,
        }
    }

    /// Waits until each partition has its counters, an owner, and a backup if there is a host for it. All gates must
    /// run.
    pub fn wait_until_settled(&self) {
        let hosts = Vec::from_iter(0..HOSTS);
        wait_until("all partitions have an owner and a backup", || {
            self.is_shared_by(&hosts) && self.sum("weir_partitions_incomplete") == 0
        });
    }

    /// Waits until these hosts own all partitions, each with a backup if there is a host for it.
    pub fn wait_until_shared_by(&self, hosts: impl IntoIterator<Item = usize>) {
        let hosts = Vec::from_iter(hosts);
        wait_until(&format!("the hosts {hosts:?} share all partitions"), || {
            self.is_shared_by(&hosts)
        });
    }

    fn is_shared_by(&self, hosts: &[usize]) -> bool {
        let sum = |metric| self.sum_over(hosts.iter().copied(), metric);
        sum("weir_partitions_owned") == PARTITIONS
            && (hosts.len() == 1 || sum("weir_partitions_without_backup") == 0)
    }

    /// Returns the sum of a metric over all gates.
    pub fn sum(&self, metric: &str) -> u64 {
        self.sum_over(0..HOSTS, metric)
    }

    /// Returns the sum of a metric over the gates of some hosts.
    pub fn sum_over(&self, hosts: impl IntoIterator<Item = usize>, metric: &str) -> u64 {
        let read = |host: usize| read_metric(self.gates[host].admin(), metric);
        hosts.into_iter().map(read).sum()
    }
}

/// Starts ZooKeeper and nodes, and applies a requests file.
fn start_nodes<const HOSTS: usize>(
    requests: &str,
    tables: &str,
) -> (ZooKeeperServer, [Node; HOSTS]) {
    // The heap has room for the most API keys and overrides.
    let options = Options {
        heap_mib: 512,
        ..Options::default()
    };
    let zookeeper = ZooKeeperServer::start(options).expect("ZooKeeper starts");
    let nodes = Node::fleet_with(&zookeeper.connect_string(), tables);
    apply(&nodes[0], requests);
    (zookeeper, nodes)
}

fn apply(node: &Node, requests: &str) {
    let file = node.path("edge.toml");
    fs::write(&file, requests).expect("a requests file");
    Ran::of(node.weir(&["check"]).arg(&file)).text();
    // A new fleet may still be changing its leader.
    wait_until("the requests file is applied", || {
        Ran::of(node.weir(&["apply"]).arg(&file)).code == Some(0)
    });
}
