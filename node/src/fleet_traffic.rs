//! The fleet's own traffic in the allow-list: the ports of ZooKeeper and Weir, from members and ZooKeeper's servers.
//!
//! The addresses are saved. After a reboot, a limit on ZooKeeper's port would otherwise keep members from the server on
//! this host, which may be the only source of their addresses.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
    time::Duration,
};

use serde::{Deserialize, Serialize};
use tokio::{net::lookup_host, sync::watch, time::timeout};
use tracing::{error, warn};
use weir_coord_core::record::{LiveNode, MemberRecord};
use weir_loader::{Dataplane, PeerEntry};
use weir_model::NodeId;
use weir_system::saved::SavedJson;

use crate::config::{Coordinator, NodeConfig};

/// The file's name in the state directory.
const FILE: &str = "addresses.json";
/// The version of the file's format.
const VERSION: u32 = 1;
/// The usual ports on which ZooKeeper's servers follow and elect their leader.
const ENSEMBLE_PORTS: [u16; 2] = [2888, 3888];
/// Maximum pause between two lookups of a name. A name that cannot be resolved keeps its addresses.
const LOOKUP_PERIOD: Duration = Duration::from_secs(10);

/// The known hosts. Each is an address or a name.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Hosts {
    /// The host with which each member has registered last.
    members: BTreeMap<NodeId, String>,
    /// The addresses of the names among those, and among ZooKeeper's servers.
    names: BTreeMap<String, BTreeSet<IpAddr>>,
}

impl Hosts {
    /// Returns the addresses of these hosts from which a packet can arrive.
    fn addresses<'h>(&self, hosts: impl IntoIterator<Item = &'h String>) -> BTreeSet<IpAddr> {
        let all = hosts.into_iter().flat_map(|host| {
            let resolved = self.names.get(host).into_iter().flatten().copied();
            resolved.chain(host.parse().ok())
        });
        all.map(|address| address.to_canonical())
            .filter(|address| !address.is_loopback() && !address.is_unspecified())
            .collect()
    }
}

/// The entries of the allow-list for the fleet's own traffic.
#[derive(Debug)]
pub struct FleetTraffic {
    file: SavedJson<Hosts>,
    ports: Vec<u16>,
    /// The hosts of ZooKeeper's servers.
    servers: Vec<String>,
    /// False if the entries have no addresses, as beside the `management` of a node file.
    is_exempt: bool,
    /// True while they have addresses in any case, since a trial has cut the fleet off.
    is_needed: bool,
    hosts: watch::Sender<Hosts>,
    /// The entries in the kernel; `None` if they are unknown.
    written: Option<Vec<PeerEntry>>,
}

impl FleetTraffic {
    /// Reads the saved addresses. Returns `None` on a host alone, and on one without interfaces.
    #[must_use]
    pub fn open(config: &NodeConfig) -> Option<Self> {
        let Coordinator::ZooKeeper(settings) = &config.coordinator else {
            return None;
        };
        if config.interfaces.is_empty() {
            return None;
        }
        let file = SavedJson::new(
            config.state_dir.join(FILE),
            "the addresses of the fleet",
            VERSION,
        )
        .of_fleet(&config.fleet);
        let servers = settings.zookeeper.servers.split('/').take(1);
        Some(Self {
            hosts: watch::Sender::new(file.read().unwrap_or_default()),
            file,
            ports: config.fleet_ports.clone(),
            servers: servers
                .flat_map(|all| all.split(','))
                .map(host_of)
                .collect(),
            is_exempt: config.has_default_management,
            is_needed: false,
            written: None,
        })
    }

    /// Starts the tasks that resolve names and save the addresses. Call it in the event loop.
    pub fn start(&self) {
        tokio::spawn(self.file.clone().save_each(self.hosts.subscribe()));
        tokio::spawn(resolve_each(self.hosts.clone(), self.servers.clone()));
    }

    /// Returns the entry of ZooKeeper's servers, and that of the members.
    #[must_use]
    pub fn entries(&self) -> Vec<PeerEntry> {
        let hosts = self.hosts.borrow();
        let entry = |ports, addresses: BTreeSet<IpAddr>| PeerEntry {
            ports,
            addresses: if self.is_exempt || self.is_needed {
                addresses
            } else {
                BTreeSet::new()
            },
        };
        let of_servers = self.ports.iter().copied().chain(ENSEMBLE_PORTS).collect();
        vec![
            entry(of_servers, hosts.addresses(&self.servers)),
            entry(self.ports.clone(), hosts.addresses(hosts.members.values())),
        ]
    }

    /// Describes the ports that a source reaches in spite of all limits.
    #[must_use]
    pub fn describe(&self, source: IpAddr) -> Option<String> {
        let entries = self.written.as_ref()?;
        let entry = entries
            .iter()
            .find(|entry| entry.addresses.contains(&source))?;
        let ports = Vec::from_iter(entry.ports.iter().map(u16::to_string));
        Some(format!(
            "the fleet's ports {} from {source}",
            ports.join(", ")
        ))
    }

    /// Records the hosts of registered daemons, and keeps them for as long as they are members.
    pub fn follow_members(&self, members: &[MemberRecord], live: &[LiveNode]) {
        self.hosts.send_if_modified(|hosts| {
            let mut known = hosts.members.clone();
            // An empty roster has not been read yet.
            if !members.is_empty() {
                let members: BTreeSet<NodeId> = members.iter().map(|member| member.node).collect();
                known.retain(|node, _| members.contains(node));
            }
            known.extend(
                live.iter()
                    .map(|live| (live.record.node, host_of(&live.record.address))),
            );
            std::mem::replace(&mut hosts.members, known) != hosts.members
        });
    }

    /// Sets whether the traffic passes also beside the `management` of a node file, from the next write on.
    pub const fn set_needed(&mut self, is_needed: bool) {
        self.is_needed = is_needed;
    }

    /// Writes the addresses to the kernel if they have changed, or if the last attempt has failed.
    pub fn write(&mut self, dataplane: &mut Dataplane) {
        let entries = self.entries();
        if self.written.as_ref() == Some(&entries) {
            return;
        }
        let written = dataplane.set_peers(entries.clone());
        match &written {
            Ok(true) => {}
            Ok(false) => warn!(
                "the allow-list has no room for all addresses of the fleet, so limits apply to some; name their prefixes \
                 in `management`"
            ),
            Err(error) => {
                error!(%error, "could not exempt the addresses of the fleet from limits; will retry")
            }
        }
        self.written = written.is_ok().then_some(entries);
    }
}

/// Returns the address or the name in `host:port`.
fn host_of(address: &str) -> String {
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
    host.trim().trim_matches(['[', ']']).to_owned()
}

/// Resolves the names of the servers and of the members, one at a time, and new ones first.
async fn resolve_each(hosts: watch::Sender<Hosts>, servers: Vec<String>) {
    let names_in = |hosts: &Hosts| -> BTreeSet<String> {
        let all = servers.iter().chain(hosts.members.values());
        all.filter(|host| host.parse::<IpAddr>().is_err())
            .cloned()
            .collect()
    };
    let mut changes = hosts.subscribe();
    loop {
        let names = names_in(&changes.borrow());
        hosts.send_if_modified(|hosts| {
            let before = hosts.names.len();
            hosts.names.retain(|name, _| names.contains(name));
            hosts.names.len() < before
        });
        let mut ordered = Vec::from_iter(&names);
        ordered.sort_by_key(|name| hosts.borrow().names.contains_key(*name));
        for name in ordered {
            if let Ok(found) = lookup_host((name.as_str(), 0)).await {
                let found: BTreeSet<IpAddr> = found.map(|address| address.ip()).collect();
                hosts.send_if_modified(|hosts| {
                    hosts.names.insert(name.clone(), found.clone()) != Some(found)
                });
            }
        }
        let _ = timeout(
            LOOKUP_PERIOD,
            changes.wait_for(|hosts| names_in(hosts) != names),
        )
        .await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hosts_are_addresses_or_resolved_names() {
        let resolved = ["192.0.2.7", "127.0.1.1"].map(|text| text.parse().unwrap());
        let hosts = Hosts {
            names: BTreeMap::from([("zk1".to_owned(), resolved.into())]),
            ..Hosts::default()
        };
        let written = [
            "zk1:2181",
            "zk2:2181",
            "[2001:db8::1]:7946",
            "[::ffff:192.0.2.9]:1",
            "0.0.0.0:1",
            "",
        ];
        let found = hosts.addresses(&written.map(host_of));
        let found = Vec::from_iter(found.iter().map(ToString::to_string));
        assert_eq!(found, ["192.0.2.7", "192.0.2.9", "2001:db8::1"]);
    }
}
