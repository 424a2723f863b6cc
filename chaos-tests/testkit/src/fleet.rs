//! A fleet on loopback.

use std::fs;

use crate::{Gate, GateLauncher, Node, Options, Ran, ZooKeeperServer, wait_until};

const PARTITIONS: u64 = 256;

/// ZooKeeper, and nodes with a gate each. All end when this is dropped.
#[derive(Debug)]
pub struct Fleet<const HOSTS: usize = 3> {
    /// The gates, in the order of their nodes.
    pub gates: [Gate; HOSTS],
    /// The nodes.
    pub nodes: [Node; HOSTS],
    /// The only server.
    pub zookeeper: ZooKeeperServer,
}

impl Fleet {
    /// Starts three hosts with a requests file, and waits until it has settled. `configure` may add settings to
    /// each gate.
    pub fn start(requests: &str, configure: impl Fn(&mut GateLauncher)) -> Self {
        Self::of_size(requests, configure)
    }
}

impl<const HOSTS: usize> Fleet<HOSTS> {
    /// Starts any number of hosts, as [`Fleet::start`] does.
    pub fn of_size(requests: &str, configure: impl Fn(&mut GateLauncher)) -> Self {
        // The heap has room for the most API keys and overrides.
        let options = Options {
            heap_mib: 512,
            ..Options::default()
        };
        let zookeeper = ZooKeeperServer::start(options).expect("ZooKeeper starts");
        let nodes = Node::fleet(&zookeeper.connect_string());
        apply(&nodes[0], requests);
        let mut gates = nodes.each_ref().map(|node| Gate::beside(node, &configure));
        gates.iter_mut().for_each(Gate::wait_until_ready);
        let fleet = Self {
            gates,
            nodes,
            zookeeper,
        };
        fleet.wait_until_settled();
        fleet
    }

    /// Waits until each partition has an owner, and a backup if there is a host for it. All gates must run.
    pub fn wait_until_settled(&self) {
        wait_until("all partitions have an owner and a backup", || {
            self.sum("weir_partitions_owned") == PARTITIONS
                && (HOSTS == 1 || self.sum("weir_partitions_without_backup") == 0)
                && self.sum("weir_partitions_incomplete") == 0
        });
    }

    /// Returns the sum of a metric over all gates.
    pub fn sum(&self, metric: &str) -> u64 {
        self.gates.iter().map(|gate| gate.metric(metric)).sum()
    }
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
