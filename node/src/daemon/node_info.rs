//! The constant properties of a node.

use weir_coord_core::timing::Timing;
use weir_model::NodeId;

use crate::config::ManagementEntry;

/// Properties of the node that do not change while the daemon runs.
#[derive(Clone, Debug)]
pub struct NodeInfo {
    /// The node's identity.
    pub node: NodeId,
    /// The node's name for people.
    pub name: String,
    /// The address of its gRPC service; empty if it has none.
    pub address: String,
    /// The configured ZooKeeper servers; empty with the embedded coordinator.
    pub zookeeper_servers: String,
    /// The tick and the lease of its node file.
    pub timing: Timing,
    /// Traffic that passes before any limit is checked.
    pub management: Vec<ManagementEntry>,
    /// The ports of ZooKeeper and Weir in that list; `None` unless it is the default one.
    pub default_fleet_ports: Option<Vec<u16>>,
}
