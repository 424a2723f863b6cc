//! The node file, `/etc/weir/node.toml`: turns text into checked values, and reports all problems at once.
//!
//! Each value comes from the first of: flag, environment variable, file, default. Flags and variables arrive as
//! [`Overrides`], facts about the host as [`Host`], so reading is pure.

mod address;
#[cfg(test)]
mod deploy_tests;
mod hooks;
mod http;
mod locks;
mod management;
mod otlp;
mod overrides;
mod path;
mod protocols;
mod read;
#[cfg(test)]
mod tests;
mod tls;

use std::{net::SocketAddr, path::PathBuf, time::Duration};

use uuid::Uuid;
use weir_coord::zookeeper::Scheme;
use weir_language::{Document, Outcome, Problem};
use weir_loader::{Chain, Interfaces, Sizes};
use weir_model::NodeId;
use weir_proto::locks::socket_beside;
use weir_tls::{NamedServerFiles, TlsFiles};

use crate::privileges::Account;

pub use hooks::interfaces_of_flags;
pub use http::HttpSettings;
pub use locks::LocksSettings;
pub use management::{ManagementEntry, default_management};
pub use otlp::OtlpSettings;
pub use overrides::Overrides;

/// Default path of the node file.
pub const DEFAULT_PATH: &str = "/etc/weir/node.toml";
/// Default directory for state that survives a reboot.
pub const DEFAULT_STATE_DIR: &str = "/var/lib/weir";
/// Default path of the daemon's local socket for operators.
pub const DEFAULT_SOCKET: &str = "/run/weir/node.sock";
/// Default mount point of bpffs.
pub const DEFAULT_BPFFS: &str = "/sys/fs/bpf";
/// Default time between two reports, and between two plans of a leader.
pub const DEFAULT_TICK: Duration = Duration::from_millis(100);
/// Default lifetime of a grant.
pub const DEFAULT_LEASE: Duration = Duration::from_secs(2);
/// Default session timeout of ZooKeeper.
pub const DEFAULT_SESSION_TIMEOUT: Duration = Duration::from_secs(4);

/// Minimum number of ticks in a lease, which has to outlive a few lost messages.
pub const MIN_TICKS_IN_LEASE: u32 = 5;

/// The daemon's configuration, checked.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeConfig {
    /// The name of the fleet, `[a-z0-9-]{1,63}`.
    pub fleet: String,
    /// The interfaces with limits, without duplicates. A member of a fleet may have none.
    pub interfaces: Interfaces,
    /// The directory for state that survives a reboot.
    pub state_dir: PathBuf,
    /// The fleet's secret; `None` for the default file, which may be missing.
    pub secret_file: Option<PathBuf>,
    /// True if callers without a secret are accepted too.
    pub is_insecure: bool,
    /// Traffic that passes before any limit is checked.
    pub management: Vec<ManagementEntry>,
    /// True if the file has no `management`. A limit then applies to the ports and protocols that it names.
    pub has_default_management: bool,
    /// The ports on which ZooKeeper serves clients, and those of nodes and gates.
    pub fleet_ports: Vec<u16>,
    /// `[node]`.
    pub node: NodeSettings,
    /// `[admin] socket`.
    pub admin_socket: PathBuf,
    /// `[coordinator]`, and the tables that this kind of coordinator needs.
    pub coordinator: Coordinator,
    /// `[timing]`.
    pub timing: Timing,
    /// `[xdp]`.
    pub xdp: XdpSettings,
    /// `[http]`: metrics, health and the console; `None` if they are not served.
    pub http: Option<HttpSettings>,
    /// `[locks]`.
    pub locks: LocksSettings,
    /// `[otlp]`: the receiver of traces; `None` if none are sent.
    pub otlp: Option<OtlpSettings>,
}

impl NodeConfig {
    /// Returns the path of the socket for locks, beside that of operators; `None` on a host alone.
    #[must_use]
    pub fn locks_socket(&self) -> Option<PathBuf> {
        let is_member = matches!(self.coordinator, Coordinator::ZooKeeper(_));
        is_member.then(|| socket_beside(&self.admin_socket))
    }

    /// Returns the path of the socket for gates, beside that of operators; `None` on a host alone.
    #[must_use]
    pub fn gate_socket(&self) -> Option<PathBuf> {
        let is_member = matches!(self.coordinator, Coordinator::ZooKeeper(_));
        is_member.then(|| weir_proto::gate::socket_beside(&self.admin_socket))
    }

    /// Returns the path of the socket for `weir register`, beside that of operators; `None` on a host alone.
    #[must_use]
    pub fn services_socket(&self) -> Option<PathBuf> {
        let is_member = matches!(self.coordinator, Coordinator::ZooKeeper(_));
        is_member.then(|| weir_proto::registration::socket_beside(&self.admin_socket))
    }
}

/// `[node]`: the node's identity, weight and user.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeSettings {
    /// The node's identity: `id`, or one derived from the machine id.
    pub id: NodeId,
    /// The node's name for people: `name`, or the host name.
    pub name: String,
    /// The group of hosts that may fail together; `None` if the file names none.
    pub zone: Option<String>,
    /// The node's weight when a budget is divided, 1 to 1,000.
    pub weight: u32,
    /// The user that runs the daemon after start-up; `None` leaves the choice to
    /// [`Unprivileged::choose`](crate::privileges::Unprivileged::choose). Never root.
    pub user: Option<Account>,
}

/// The source of this host's shares.
// Only one value exists in a process, so the size of the larger variant does not matter.
#[allow(clippy::large_enum_variant)]
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Coordinator {
    /// A leader, elected through ZooKeeper.
    ZooKeeper(FleetSettings),
    /// This process, for this host alone.
    Embedded,
}

/// The settings of a fleet's member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FleetSettings {
    /// `[zookeeper]`.
    pub zookeeper: ZooKeeperSettings,
    /// `[grpc]`.
    pub grpc: GrpcSettings,
}

/// `[zookeeper]`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ZooKeeperSettings {
    /// `host:port`, separated by commas.
    pub servers: String,
    /// Time after which ZooKeeper deletes the ephemeral znodes of a silent node. The servers clamp it.
    pub session_timeout: Duration,
    /// User name and password.
    pub auth: Option<ZooKeeperAuth>,
    /// TLS; `None` for plain text.
    pub tls: Option<NamedServerFiles>,
}

/// `[zookeeper] auth`. The password is in a separate file, so the node file can be shown to others.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ZooKeeperAuth {
    /// The user name.
    pub user: String,
    /// The file whose first line is the password.
    pub password_file: PathBuf,
    /// The method by which servers check name and password.
    pub scheme: Scheme,
}

/// `[grpc]`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GrpcSettings {
    /// The address on which the daemon listens for other nodes.
    pub listen: SocketAddr,
    /// The `host:port` at which other nodes reach the daemon.
    pub advertise: String,
    /// Certificates for both sides of every connection; `None` to derive them from the secret.
    pub tls: Option<TlsFiles>,
}

/// `[timing]`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Timing {
    /// Time between two reports, and between two plans of a leader.
    pub tick: Duration,
    /// Lifetime of a grant: at least [`MIN_TICKS_IN_LEASE`] ticks.
    pub lease: Duration,
}

/// `[xdp]`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct XdpSettings {
    /// The point in the packet's path at which the program runs.
    pub mode: XdpMode,
    /// `chain` and `chain_frags`: the XDP programs that come after Weir.
    pub chain: Option<Chain>,
    /// The interfaces behind which connections count as the host's own.
    pub inside: Vec<String>,
    /// The mount point of bpffs, which is mounted if it is not yet.
    pub bpffs: PathBuf,
    /// The sizes of the data plane's tables.
    pub sizes: Sizes,
}

/// The point in a packet's path at which the limiter runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum XdpMode {
    /// Native XDP on each interface where that works, and the tc hook on the others.
    Auto,
    /// XDP in the driver, before the kernel allocates a packet buffer.
    Native,
    /// At tc ingress, after that: slower, but it works on every interface and beside other XDP programs.
    Tc,
    /// XDP in the network stack, which can only estimate how many packets were merged.
    Generic,
}

/// Facts about the host, used for defaults and to look up users.
#[derive(Clone, Debug)]
pub struct Host {
    /// The content of `/etc/machine-id`, if it can be read.
    pub machine_id: Option<String>,
    /// The host name, if it is known.
    pub name: Option<String>,
    /// Looks up a user by name.
    pub account: fn(&str) -> Option<Account>,
}

/// Reads a node file.
///
/// # Errors
///
/// All problems that make the file unusable, in the order of the file.
pub fn parse(text: &str, host: &Host, overrides: &Overrides) -> Result<NodeConfig, Vec<Problem>> {
    check(text, host, overrides).into_result()
}

/// Reads a node file, and returns its warnings too.
#[must_use]
pub fn check(text: &str, host: &Host, overrides: &Overrides) -> Outcome<NodeConfig> {
    let document = Document::parse(text);
    let config = read::read(document.root(), host, overrides);
    document.finish(config)
}

/// The namespace of identities that are derived from machine ids.
const MACHINES: Uuid = Uuid::from_u128(0x6d1f_3f0e_52ab_4c59_9a3e_77c1_0b7a_44e2);

/// Returns the identity of the host with this machine id.
///
/// A machine id is confidential (`machine-id(5)`). The identity is a name-based UUID of it (RFC 9562, version
/// 5), which does not reveal it.
#[must_use]
pub fn id_of_machine(machine_id: &str) -> NodeId {
    NodeId(Uuid::new_v5(&MACHINES, machine_id.trim().as_bytes()))
}
