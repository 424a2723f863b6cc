//! The management allow-list: traffic that passes before any limit is checked.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
};

use weir_abi::{ManagementSource, maps};
use weir_model::{policy::PortRange, prefix::Prefix};

use crate::{
    compile::{all_addresses, flatten},
    error::LoadError,
};

/// An entry of the allow-list. A packet passes if its protocol is in `protocols`, its destination port is in
/// `ports`, *and* its source address is in `from`. Its source port counts instead if `from` has the source in a
/// prefix other than `/0`, or if this host has opened the connection.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ManagementEntry {
    /// TCP and UDP ports, both ends included; empty for any port, if `protocols` is not empty.
    pub ports: Vec<PortRange>,
    /// IANA protocol numbers; empty for TCP and UDP.
    pub protocols: Vec<u8>,
    /// Source prefixes; empty for any source.
    pub from: Vec<Prefix>,
    /// True if a limit that names the port or the protocol applies all the same, under a policy that says so, and if a
    /// [ban](crate::Dataplane::set_ban) stops new TCP connections.
    pub yields: bool,
}

/// An entry of the allow-list whose sources [change](crate::Dataplane::set_peers) while the daemon runs. Its source
/// ports count only on connections that this host has opened, so a forged address reaches no other port.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PeerEntry {
    /// TCP and UDP ports.
    pub ports: Vec<u16>,
    /// The sources; empty for none.
    pub addresses: BTreeSet<IpAddr>,
}

/// The whole allow-list. Peers get the room that the entries leave, in their order.
#[derive(Clone, Debug)]
pub(crate) struct AllowList {
    pub(crate) entries: Vec<ManagementEntry>,
    pub(crate) peers: Vec<PeerEntry>,
}

impl AllowList {
    /// Returns the peers that have room, each with its bit.
    fn numbered_peers(&self) -> impl Iterator<Item = (u32, &PeerEntry)> {
        bits().skip(self.entries.len()).zip(&self.peers)
    }

    /// Returns the entries that [yield](ManagementEntry::yields), one bit each.
    pub(crate) fn yielding_entries(&self) -> u32 {
        let entries = bits().zip(&self.entries);
        (entries.filter_map(|(bit, entry)| entry.yields.then_some(bit))).sum()
    }

    /// Returns the entries by index into [`maps::MANAGEMENT_PORTS`].
    fn by_index(&self) -> BTreeMap<u32, u32> {
        let mut ports: BTreeMap<u32, u32> = BTreeMap::new();
        for (bit, entry) in bits().zip(&self.entries) {
            for index in indexes(entry) {
                *ports.entry(index).or_default() |= bit;
            }
        }
        for (bit, peer) in self.numbered_peers() {
            for (port, (_, first)) in peer
                .ports
                .iter()
                .flat_map(|port| WITH_PORTS.map(|part| (port, part)))
            {
                *ports.entry(first + u32::from(*port)).or_default() |= bit;
            }
        }
        ports
    }

    /// Returns the TCP and UDP ports.
    pub(crate) fn ports(&self) -> BTreeSet<u16> {
        let indexes = self.by_index().into_keys();
        let of_ports = indexes.filter(|index| *index < maps::management_protocol(0));
        of_ports
            .map(|index| (index % maps::PORTS as u32) as u16)
            .collect()
    }

    /// Returns the entries of each source prefix, and true if every peer's address had room.
    pub(crate) fn sources(&self) -> (BTreeMap<Prefix, ManagementSource>, bool) {
        let mut sources = Vec::new();
        for (bit, entry) in bits().zip(&self.entries) {
            let from = if entry.from.is_empty() {
                all_addresses().to_vec()
            } else {
                entry.from.clone()
            };
            sources.extend(from.into_iter().map(|prefix| {
                let named = if prefix.length() > 0 { bit } else { 0 };
                (
                    prefix,
                    ManagementSource {
                        entries: bit,
                        named,
                        firm: if entry.yields { 0 } else { bit },
                    },
                )
            }));
        }
        let mut prefixes: BTreeSet<Prefix> = sources.iter().map(|(prefix, _)| *prefix).collect();
        let mut without_room = self.peers.iter().skip(self.numbered_peers().count());
        let mut is_whole = without_room.all(|peer| peer.addresses.is_empty());
        for (bit, peer) in self.numbered_peers() {
            let alone = |address: &IpAddr| {
                Prefix::containing(*address, if address.is_ipv4() { 32 } else { 128 })
            };
            for prefix in peer.addresses.iter().filter_map(alone) {
                if prefixes.len() < maps::MANAGEMENT_PREFIXES || prefixes.contains(&prefix) {
                    prefixes.insert(prefix);
                    sources.push((
                        prefix,
                        ManagementSource {
                            entries: bit,
                            named: 0,
                            firm: bit,
                        },
                    ));
                } else {
                    is_whole = false;
                }
            }
        }
        (merged(sources), is_whole)
    }

    pub(crate) fn compile(&self) -> Result<Tables, LoadError> {
        bounded("entries", self.entries.len(), maps::MANAGEMENT_ENTRIES)?;
        let (sources, _) = self.sources();
        bounded("source prefixes", sources.len(), maps::MANAGEMENT_PREFIXES)?;
        Ok(Tables {
            ports: self.by_index(),
            highest_port: self.ports().last().map_or(0, |port| u32::from(*port)),
            sources,
        })
    }
}

/// Returns the bit of each entry.
fn bits() -> impl Iterator<Item = u32> {
    (0..maps::MANAGEMENT_ENTRIES).map(|number| 1 << number)
}

/// The protocols with ports, and the start of their part in [`maps::MANAGEMENT_PORTS`].
const WITH_PORTS: [(u8, u32); 2] = [(17, 0), (6, maps::PORTS as u32)];

/// The allow-list as tables.
#[derive(PartialEq, Eq)]
pub(crate) struct Tables {
    /// Entries by index into [`maps::MANAGEMENT_PORTS`], without the indexes that have none.
    pub(crate) ports: BTreeMap<u32, u32>,
    pub(crate) highest_port: u32,
    pub(crate) sources: BTreeMap<Prefix, ManagementSource>,
}

impl Tables {
    /// Returns tables that pass every packet which one of the two passes. Entries with the same number are merged,
    /// so the ports of one also pass from the sources of the other.
    pub(crate) fn union(&self, other: &Self) -> Result<Self, LoadError> {
        let mut ports = self.ports.clone();
        for (index, entries) in &other.ports {
            *ports.entry(*index).or_default() |= entries;
        }
        let sources = self.sources.iter().chain(&other.sources);
        let sources = merged(sources.map(|(prefix, source)| (*prefix, *source)));
        bounded(
            "source prefixes together with the earlier list",
            sources.len(),
            2 * maps::MANAGEMENT_PREFIXES,
        )?;
        Ok(Self {
            ports,
            highest_port: self.highest_port.max(other.highest_port),
            sources,
        })
    }
}

/// Gives each prefix the entries of all prefixes that contain it, since a trie finds only the longest one.
fn merged(
    sources: impl IntoIterator<Item = (Prefix, ManagementSource)>,
) -> BTreeMap<Prefix, ManagementSource> {
    let mut of_prefix: BTreeMap<Prefix, Vec<ManagementSource>> = BTreeMap::new();
    for (prefix, source) in sources {
        of_prefix.entry(prefix).or_default().push(source);
    }
    let merged = flatten(of_prefix).into_iter().map(|(prefix, parts)| {
        let mut all = ManagementSource::default();
        for part in parts {
            all.entries |= part.entries;
            all.named |= part.named;
            all.firm |= part.firm;
        }
        (prefix, all)
    });
    merged.collect()
}

/// Returns the indexes of an entry in [`maps::MANAGEMENT_PORTS`].
fn indexes(entry: &ManagementEntry) -> Vec<u32> {
    const ANY_PORT: [PortRange; 1] = [PortRange {
        first: 0,
        last: u16::MAX,
    }];
    let has_ports = !entry.ports.is_empty();
    let ranges = if has_ports {
        &entry.ports
    } else {
        &ANY_PORT[..]
    };
    let mut indexes = Vec::new();
    for (protocol, first) in WITH_PORTS {
        if entry.protocols.is_empty() || entry.protocols.contains(&protocol) {
            let ports = ranges.iter().flat_map(|range| range.first..=range.last);
            indexes.extend(ports.map(|port| first + u32::from(port)));
        }
    }
    if !has_ports {
        // This includes fragments without known ports.
        let protocols = entry.protocols.iter();
        indexes.extend(protocols.map(|protocol| maps::management_protocol(*protocol)));
    }
    indexes
}

fn bounded(what: &'static str, found: usize, most: usize) -> Result<(), LoadError> {
    if found <= most {
        return Ok(());
    }
    Err(LoadError::ManagementTooLarge { what, found, most })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(ports: &[u16], from: &[&str]) -> ManagementEntry {
        ManagementEntry {
            ports: ports
                .iter()
                .map(|port| PortRange {
                    first: *port,
                    last: *port,
                })
                .collect(),
            from: from.iter().map(|text| text.parse().unwrap()).collect(),
            ..ManagementEntry::default()
        }
    }

    fn compile(entries: &[ManagementEntry]) -> Result<Tables, LoadError> {
        let entries = entries.to_vec();
        let peers = Vec::new();
        AllowList { entries, peers }.compile()
    }

    #[test]
    fn peers_get_the_room_that_is_left() {
        let list = |entries: usize, addresses: u32| AllowList {
            entries: vec![entry(&[22], &[]); entries],
            peers: vec![PeerEntry {
                ports: vec![2888],
                addresses: (1..=addresses)
                    .map(|number| IpAddr::from(number.to_be_bytes()))
                    .collect(),
            }],
        };
        let tables = list(2, 1).compile().unwrap();
        assert_eq!(tables.ports[&2888], 0b100);
        assert_eq!(tables.highest_port, 2888);
        let peer = tables.sources[&"0.0.0.1/32".parse().unwrap()];
        assert_eq!((peer.entries, peer.named), (0b111, 0));
        for (entries, addresses, is_whole) in [
            (31, 9, true),
            (32, 9, false),
            (32, 0, true),
            (1, 5_000, false),
        ] {
            let list = list(entries, addresses);
            assert!(list.compile().is_ok());
            assert_eq!(list.sources().1, is_whole, "{entries} {addresses}");
        }
    }

    #[test]
    fn protocols_have_separate_entries() {
        let of = |protocols: &[u8], ports: &[u16]| {
            let mut entry = entry(ports, &[]);
            entry.protocols = protocols.to_vec();
            compile(&[entry]).unwrap().ports
        };
        let tcp = maps::PORTS as u32;
        assert!(of(&[], &[53]).keys().eq(&[53, tcp + 53]));
        assert!(of(&[17], &[53]).keys().eq(&[53]));
        assert!(of(&[6], &[53]).keys().eq(&[tcp + 53]));
        let [ospf, vrrp] = [89, 112].map(maps::management_protocol);
        assert!(of(&[89, 112], &[]).keys().eq(&[ospf, vrrp]));
        let udp = of(&[17], &[]);
        assert_eq!(udp.len(), maps::PORTS + 1);
        assert!(udp.contains_key(&0) && udp.contains_key(&maps::management_protocol(17)));
    }

    #[test]
    fn a_source_has_the_bits_of_all_prefixes_that_contain_it() {
        let tables = compile(&[
            entry(&[22], &["198.18.0.0/15"]),
            entry(&[22, 179], &["198.18.7.0/24"]),
            entry(&[3784], &[]),
        ])
        .unwrap();
        let tcp = maps::PORTS as u32;
        assert_eq!(tables.ports[&22], 0b011);
        assert_eq!(tables.ports[&(tcp + 22)], 0b011);
        assert_eq!(tables.ports[&179], 0b010);
        let bits: BTreeMap<_, _> = tables
            .sources
            .into_iter()
            .map(|(prefix, bits)| (prefix.to_string(), (bits.entries, bits.named)))
            .collect();
        assert_eq!(bits["198.18.0.0/15"], (0b101, 0b001));
        assert_eq!(bits["198.18.7.0/24"], (0b111, 0b011));
        assert_eq!(bits["0.0.0.0/0"], (0b100, 0));
        assert_eq!(bits["::/0"], (0b100, 0));
    }

    #[test]
    fn a_union_has_room_for_two_of_the_largest_lists() {
        let largest = |network: u8| {
            let hosts = (0..maps::MANAGEMENT_PREFIXES)
                .map(|host| format!("10.{network}.{}.{}/32", host / 256, host % 256));
            let from = hosts.map(|host| host.parse().unwrap()).collect();
            compile(&[ManagementEntry {
                from,
                ..entry(&[22], &[])
            }])
            .unwrap()
        };
        let two = largest(0).union(&largest(1)).unwrap();
        assert!(two.union(&largest(1)).unwrap() == two);
        assert!(two.union(&largest(2)).is_err());
    }

    #[test]
    fn too_many_entries_are_refused() {
        let error = compile(&vec![entry(&[22], &[]); 33]).err().unwrap();
        assert!(error.to_string().contains("33 entries"), "{error}");
    }
}
