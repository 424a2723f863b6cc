//! Layout of a fleet, without I/O: names, addresses and interfaces.
//!
//! All sites have addresses from 198.18.0.0/15 and 2001:db8::/32, which are reserved for tests. Subnets 1 to 50 have
//! one host each, 51 to 57 one ZooKeeper server each, 64 to 72 one client each. The router has the
//! last-but-one address of each subnet. Sources of test traffic are from 198.19.0.0/16, or from
//! [`WIDE_SOURCES`].

use std::net::{Ipv4Addr, Ipv6Addr};

use anyhow::Result;
pub use weir_chaos_arguments::fleet::{LIMITED_PORT, SOURCES};
use weir_chaos_arguments::size::{self, MAX_HOSTS};

use crate::namespace::Namespace;

/// Interface of every host and client.
pub const INTERFACE: &str = "eth0";
/// Prefix of management traffic: control plane and hosts, but no clients.
pub const MANAGEMENT: &str = "198.18.0.0/18";
/// Prefix of the sources of floods that need millions of addresses. It is reserved, and routed nowhere.
pub const WIDE_SOURCES: &str = "240.0.0.0/4";
/// Client port of ZooKeeper.
pub const ZOOKEEPER_PORT: u16 = 2181;
/// gRPC port of the nodes.
pub const GRPC_PORT: u16 = 7946;
/// Port of the gates for requests.
pub const GATE_PORT: u16 = 8000;
/// Port of the gates for each other.
pub const PEERS_PORT: u16 = 7947;
/// TCP port of the flows with congestion control.
pub const FLOW_PORT: u16 = 8080;

const FIRST_HOST_SUBNET: u8 = 1;
const FIRST_SERVER_SUBNET: u8 = FIRST_HOST_SUBNET + MAX_HOSTS as u8;
const FIRST_CLIENT_SUBNET: u8 = 64;
const ROUTER: u8 = 254;

/// A namespace with a link to the router.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Site {
    /// Name.
    pub name: String,
    /// Namespace; its end of the link is [`INTERFACE`].
    pub namespace: Namespace,
    /// Router's end of the link.
    pub router_interface: String,
    subnet: u8,
}

impl Site {
    fn new(fleet: &str, name: String, subnet: u8) -> Self {
        Self {
            namespace: Namespace::named(format!("weir-{fleet}-{name}")),
            router_interface: format!("to-{name}"),
            name,
            subnet,
        }
    }

    /// Returns its IPv4 address, in a /24.
    pub const fn v4(&self) -> Ipv4Addr {
        self.v4_of(1)
    }

    /// Returns its IPv6 address, in a /64.
    pub const fn v6(&self) -> Ipv6Addr {
        self.v6_of(1)
    }

    /// Returns the router's IPv4 address on this link.
    pub const fn router_v4(&self) -> Ipv4Addr {
        self.v4_of(ROUTER)
    }

    /// Returns the router's IPv6 address on this link.
    pub const fn router_v6(&self) -> Ipv6Addr {
        self.v6_of(ROUTER)
    }

    const fn v4_of(&self, host: u8) -> Ipv4Addr {
        Ipv4Addr::new(198, 18, self.subnet, host)
    }

    const fn v6_of(&self, host: u8) -> Ipv6Addr {
        Ipv6Addr::new(0x2001, 0xdb8, 0, self.subnet as u16, 0, 0, 0, host as u16)
    }

    /// Returns the hardware address of its end of the link.
    pub const fn mac(&self) -> [u8; 6] {
        [2, 0, 0, 0, self.subnet, 1]
    }

    /// Returns the hardware address of the router's end of the link.
    pub const fn router_mac(&self) -> [u8; 6] {
        [2, 0, 0, 0, self.subnet, ROUTER]
    }
}

/// Layout of a fleet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Plan {
    /// Name, which is unique on the machine and part of all other names.
    pub name: String,
    /// Router between all sites.
    pub router: Namespace,
    /// Sites with a ZooKeeper server.
    pub servers: Vec<Site>,
    /// Sites with a daemon.
    pub hosts: Vec<Site>,
    /// Sites that send traffic.
    pub clients: Vec<Site>,
}

impl Plan {
    /// Returns the layout of a fleet.
    pub fn new(name: &str, hosts: usize, clients: usize, zookeeper: usize) -> Result<Self> {
        size::check_name(name)?;
        size::check(hosts, clients, zookeeper)?;
        let sites = |kind: &str, count: usize, first: u8| {
            (1..)
                .zip(first..)
                .take(count)
                .map(|(number, subnet)| Site::new(name, format!("{kind}{number}"), subnet))
                .collect()
        };
        Ok(Self {
            router: Namespace::named(format!("weir-{name}-router")),
            servers: sites("zookeeper", zookeeper, FIRST_SERVER_SUBNET),
            hosts: sites("host", hosts, FIRST_HOST_SUBNET),
            clients: sites("client", clients, FIRST_CLIENT_SUBNET),
            name: name.to_owned(),
        })
    }

    /// Returns the layout of a fleet whose name is unique to this process.
    pub fn of_this_process(
        kind: &str,
        hosts: usize,
        clients: usize,
        zookeeper: usize,
    ) -> Result<Self> {
        let name = format!("{kind}-{}", std::process::id());
        Self::new(&name, hosts, clients, zookeeper)
    }

    /// Returns all sites, those of the control plane first.
    pub fn sites(&self) -> impl Iterator<Item = &Site> {
        self.servers.iter().chain(&self.hosts).chain(&self.clients)
    }

    /// Returns all namespaces.
    pub fn namespaces(&self) -> impl Iterator<Item = &Namespace> {
        std::iter::once(&self.router).chain(self.sites().map(|site| &site.namespace))
    }

    /// Returns the addresses of the ZooKeeper servers.
    pub fn zookeeper_addresses(&self) -> impl Iterator<Item = Ipv4Addr> {
        self.servers.iter().map(Site::v4)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use weir_chaos_arguments::size::MAX_CLIENTS;

    use super::*;

    #[test]
    fn every_address_and_name_is_unique() {
        let plan = Plan::new("demo", MAX_HOSTS, MAX_CLIENTS, 7).unwrap();
        let sites = 7 + MAX_HOSTS + MAX_CLIENTS;
        let unique = |count: usize| assert_eq!(count, sites);
        unique(plan.sites().map(Site::v4).collect::<BTreeSet<_>>().len());
        unique(plan.sites().map(Site::v6).collect::<BTreeSet<_>>().len());
        unique(plan.sites().map(Site::mac).collect::<BTreeSet<_>>().len());
        unique(
            plan.sites()
                .map(|site| &site.name)
                .collect::<BTreeSet<_>>()
                .len(),
        );
        assert!(plan.sites().all(|site| site.router_interface.len() < 16));
        assert!(plan.sites().all(|site| site.v4() != site.router_v4()));
    }

    #[test]
    fn clients_are_outside_the_management_prefix() {
        let plan = Plan::new("demo", MAX_HOSTS, MAX_CLIENTS, 1).unwrap();
        let (prefix, bits) = MANAGEMENT.split_once('/').unwrap();
        let mask = u32::MAX << (32 - bits.parse::<u32>().unwrap());
        let inside = |address: Ipv4Addr| {
            address.to_bits() & mask == prefix.parse::<Ipv4Addr>().unwrap().to_bits()
        };
        assert!(plan.hosts.iter().all(|site| inside(site.v4())));
        assert!(plan.zookeeper_addresses().all(inside));
        assert!(!plan.clients.iter().any(|site| inside(site.v4())));
    }

    #[test]
    fn invalid_plans_are_refused() {
        for (name, hosts, clients, zookeeper) in [
            ("", 3, 1, 1),
            ("Upper", 3, 1, 1),
            ("a-name-that-is-far-too-long-for-a-socket", 3, 1, 1),
            ("demo", 0, 1, 1),
            ("demo", MAX_HOSTS + 1, 1, 1),
            ("demo", 3, 0, 1),
            ("demo", 3, 1, 2),
        ] {
            assert!(
                Plan::new(name, hosts, clients, zookeeper).is_err(),
                "{name} {hosts}"
            );
        }
    }
}
