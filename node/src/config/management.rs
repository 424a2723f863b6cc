//! `management`: traffic that passes before any limit is checked, so that no limit can lock operators out.

use std::{collections::BTreeSet, fmt, net::IpAddr};

use weir_language::{
    Diagnostic, Table, Value,
    management::{DEFAULT_PORTS, DEFAULT_PROTOCOLS, GATE_PORT},
};
use weir_model::{policy::PortRange, prefix::Prefix};

use super::protocols::{self, TCP, UDP};

/// Maximum number of entries.
const MAX_ENTRIES: usize = 32;
/// Maximum number of ports, and of prefixes, in one entry.
const MAX_PARTS: usize = 128;
const SSH_PORT: u16 = 22;

/// Packets pass if their protocol is in `protocols`, their destination port in `ports`, and their source in
/// `from`. [`weir_loader::ManagementEntry`] says when the source port counts too.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ManagementEntry {
    /// Empty for any port, if `protocols` is not empty.
    pub ports: Vec<PortRange>,
    /// IANA protocol numbers; empty for TCP and UDP.
    pub protocols: Vec<u8>,
    /// Source prefixes; empty for any source.
    pub from: Vec<Prefix>,
}

impl ManagementEntry {
    /// Returns true if packets from this source can match the entry.
    #[must_use]
    pub fn is_from(&self, source: IpAddr) -> bool {
        let width = if source.is_ipv4() { 32 } else { 128 };
        let source = Prefix::containing(source, width);
        let contains = |prefix: &Prefix| source.is_some_and(|source| prefix.contains(source));
        self.from.is_empty() || self.from.iter().any(contains)
    }

    /// Returns true if the entry has this TCP port.
    fn includes(&self, port: u16) -> bool {
        let within = |range: &PortRange| (range.first..=range.last).contains(&port);
        let is_tcp = self.protocols.is_empty() || self.protocols.contains(&TCP);
        is_tcp && (self.ports.is_empty() || self.ports.iter().any(within))
    }
}

impl fmt::Display for ManagementEntry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let listed = |texts: Vec<String>| texts.join(", ");
        let ports = self.ports.iter().map(|range| match range.last {
            last if last == range.first => last.to_string(),
            last => format!("{}-{last}", range.first),
        });
        let sources = match self.from.as_slice() {
            [] => String::from("anywhere"),
            prefixes => listed(prefixes.iter().map(ToString::to_string).collect()),
        };
        let protocols = listed(
            self.protocols
                .iter()
                .copied()
                .map(protocols::name)
                .collect(),
        );
        match (protocols.as_str(), self.ports.is_empty()) {
            ("", _) => write!(f, "ports {}", listed(ports.collect()))?,
            (protocols, true) => write!(f, "{protocols}")?,
            (protocols, false) => write!(f, "{protocols} ports {}", listed(ports.collect()))?,
        }
        write!(f, " from {sources}")
    }
}

/// Reads the entries, or returns the defaults, which keep a host reachable, if the file has none.
/// `coordination` has the ports of ZooKeeper and gRPC, with their names. The second value is true for the defaults.
pub(super) fn read(
    root: &mut Table<'_>,
    coordination: &[(u16, &'static str)],
) -> Option<(Vec<ManagementEntry>, bool)> {
    let Some(value) = root.optional("management") else {
        // A list replaces the default, so one without the fleet's ports would let a limit cut the host off.
        let mut ports = BTreeSet::from([SSH_PORT]);
        if !coordination.is_empty() {
            ports.extend(fleet_ports(coordination));
        }
        let ports = Vec::from_iter(ports);
        root.warning(
            Diagnostic::new(
                "no `management`: SSH, BGP, BFD, the fleet's own ports, and protocols of routing and \
                 VPNs pass from any source, unless a limit names their port or protocol; a ban stops only their new \
                 TCP connections",
            )
            .suggest(format!("add `management = [{{ ports = {ports:?}, from = [\"…\"] }}]`")),
        );
        return Some((default_management(coordination), true));
    };
    let elements = value.list(MAX_ENTRIES)?;
    let entries: Option<Vec<ManagementEntry>> = elements.iter().map(entry).collect();
    let entries = entries?;
    for warning in missing_ports(&entries, coordination) {
        value.warning(warning);
    }
    Some((entries, false))
}

/// Returns a warning for each port that operators or the fleet need, and that no entry has.
fn missing_ports(
    entries: &[ManagementEntry],
    coordination: &[(u16, &'static str)],
) -> Vec<Diagnostic> {
    let ssh = (
        SSH_PORT,
        "SSH",
        "lock you out",
        "add it, unless SSH has another port here",
    );
    let of_nodes = coordination.iter();
    let of_nodes = of_nodes.map(|&(port, what)| (port, what, "cut this node off", "add it"));
    // The gate of a standalone node has no other gates to reach.
    let of_gates = (!coordination.is_empty()).then_some((
        GATE_PORT,
        "gates",
        "cut this host's gate off",
        "add it",
    ));
    let needed = [ssh].into_iter().chain(of_nodes).chain(of_gates);
    needed
        .filter(|(port, ..)| !entries.iter().any(|entry| entry.includes(*port)))
        .map(|(port, what, harm, remedy)| {
            Diagnostic::new(format!(
                "no entry has port {port} ({what}): a broad limit would {harm}"
            ))
            .suggest(remedy)
        })
        .collect()
}

/// Returns the ports of ZooKeeper and Weir: those of `coordination`, and the one between gates.
pub(super) fn fleet_ports(coordination: &[(u16, &'static str)]) -> Vec<u16> {
    let ports = coordination.iter().map(|(port, _)| *port);
    ports.chain([GATE_PORT]).collect()
}

/// Returns entries that keep a host reachable from any source: SSH, BGP, BFD, the ports of `coordination`, and
/// protocols without ports.
#[must_use]
pub fn default_management(coordination: &[(u16, &'static str)]) -> Vec<ManagementEntry> {
    let mut ports = fleet_ports(coordination);
    ports.extend(DEFAULT_PORTS);
    ports.sort_unstable();
    ports.dedup();
    let ranges = ports.into_iter().map(|port| PortRange {
        first: port,
        last: port,
    });
    vec![
        ManagementEntry {
            ports: ranges.collect(),
            protocols: Vec::new(),
            from: Vec::new(),
        },
        ManagementEntry {
            ports: Vec::new(),
            protocols: DEFAULT_PROTOCOLS.to_vec(),
            from: Vec::new(),
        },
    ]
}

fn entry(value: &Value<'_>) -> Option<ManagementEntry> {
    let mut table = value.table()?;
    let protocols = match table.optional("protocols") {
        Some(value) => protocols::list(&value),
        None => Some(Vec::new()),
    };
    let has_protocols = protocols.as_ref().is_none_or(|list| !list.is_empty());
    let ports = match table.optional("ports") {
        Some(value) => ports(&value, protocols.as_deref().unwrap_or_default()),
        None if has_protocols => Some(Vec::new()),
        None => table.required("ports", "[22]").and(None),
    };
    let from = match table.optional("from") {
        Some(value) => value.prefixes(MAX_PARTS),
        None => {
            value.warning(
                Diagnostic::new("an entry without `from` lets every source reach its ports, in spite of limits and bans")
                    .suggest("add the prefixes of your management hosts"),
            );
            Some(Vec::new())
        }
    };
    table.finish();
    Some(ManagementEntry {
        ports: ports?,
        protocols: protocols?,
        from: from?.into_iter().map(|(_, prefix)| prefix).collect(),
    })
}

/// Reads the ports for these protocols.
fn ports(value: &Value<'_>, protocols: &[u8]) -> Option<Vec<PortRange>> {
    let other = protocols
        .iter()
        .find(|protocol| ![TCP, UDP].contains(protocol));
    if let Some(other) = other {
        value.error(
            Diagnostic::new(format!(
                "only tcp and udp have `ports`, and `protocols` has {}",
                protocols::name(*other)
            ))
            .suggest("write a separate entry for that protocol, without `ports`"),
        );
    }
    value.port_ranges(MAX_PARTS)
}
