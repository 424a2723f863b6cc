//! The management allow-list: traffic that passes before any limit is checked.

use std::{
    collections::{BTreeMap, BTreeSet},
    os::fd::{AsFd as _, OwnedFd},
};

use aya::maps::{Array, Map, MapData};
use weir_abi::{ManagementSource, maps};
use weir_model::{policy::PortRange, prefix::Prefix};

use crate::{
    compile::{all_addresses, flatten},
    error::{LoadError, refused},
    sys,
    tries::Tries,
    typed::typed,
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
}

/// The protocols with ports, and the start of their part in [`maps::MANAGEMENT_PORTS`].
const WITH_PORTS: [(u8, u32); 2] = [(17, 0), (6, maps::PORTS as u32)];

/// The allow-list as tables.
struct Tables {
    /// Entries by index into [`maps::MANAGEMENT_PORTS`].
    ports: BTreeMap<u32, u32>,
    sources: Vec<(Prefix, ManagementSource)>,
}

/// The maps of the allow-list, each with the name of its pin. Every load of the programs has its own, and no daemon
/// keeps a descriptor of them.
pub(crate) const MAPS: [(&str, &str); 4] = [
    (maps::MANAGEMENT_PORTS, "management-ports"),
    (maps::HIGHEST_MANAGEMENT_PORT, "management-bound"),
    (maps::MANAGEMENT_SOURCES4, "management-sources4"),
    (maps::MANAGEMENT_SOURCES6, "management-sources6"),
];

/// Replaces the allow-list in its [`MAPS`]. While that runs, a packet may be judged by parts of both lists.
pub(crate) fn write(
    entries: &[ManagementEntry],
    [ports, bound, v4, v6]: &[OwnedFd; 4],
) -> Result<(), LoadError> {
    let tables = compile(entries)?;
    let open = |name, map: &OwnedFd| {
        let map = map.try_clone().map_err(|source| refused(name, source))?;
        MapData::from_fd(map).map_err(|source| refused(name, source))
    };
    let array = |name, map| typed::<Array<MapData, u32>>(name, Map::Array(open(name, map)?));
    let (mut by_index, mut highest) = (
        array(maps::MANAGEMENT_PORTS, ports)?,
        array(maps::HIGHEST_MANAGEMENT_PORT, bound)?,
    );
    let mut sources = Tries::new(
        [maps::MANAGEMENT_SOURCES4, maps::MANAGEMENT_SOURCES6],
        |name| {
            open(
                name,
                if name == maps::MANAGEMENT_SOURCES4 {
                    v4
                } else {
                    v6
                },
            )
            .map(Map::LpmTrie)
        },
    )?;

    let (mut indexes, mut before) = (
        vec![0; maps::MANAGEMENT_INDEXES],
        vec![0_u32; maps::MANAGEMENT_INDEXES],
    );
    // SAFETY: aya has checked that keys and values are `u32`, and both buffers have room for the same number.
    let read =
        unsafe { sys::lookup_batch(ports.as_fd(), 0, &mut indexes, before.as_mut_ptr().cast()) };
    read.map_err(|source| refused(maps::MANAGEMENT_PORTS, source))?;
    for (index, before) in (0..).zip(before) {
        let bits = tables.ports.get(&index).copied().unwrap_or_default();
        if bits != before {
            by_index
                .set(index, bits, 0)
                .map_err(|error| refused(maps::MANAGEMENT_PORTS, error))?;
        }
    }
    highest
        .set(
            0,
            ports_of(entries).last().map_or(0, |port| u32::from(*port)),
            0,
        )
        .map_err(|error| refused(maps::HIGHEST_MANAGEMENT_PORT, error))?;
    let written = sources
        .clear(0)
        .and_then(|()| sources.insert_all(0, tables.sources));
    written.map_err(|error| refused("the allow-list's sources", error))
}

/// Returns the TCP and UDP ports of the allow-list.
pub(crate) fn ports_of(entries: &[ManagementEntry]) -> BTreeSet<u16> {
    let of_ports = entries
        .iter()
        .flat_map(indexes)
        .filter(|index| *index < maps::management_protocol(0));
    of_ports
        .map(|index| (index % maps::PORTS as u32) as u16)
        .collect()
}

fn compile(entries: &[ManagementEntry]) -> Result<Tables, LoadError> {
    bounded("entries", entries.len(), maps::MANAGEMENT_ENTRIES)?;
    let mut ports: BTreeMap<u32, u32> = BTreeMap::new();
    let mut of_prefix: BTreeMap<Prefix, Vec<ManagementSource>> = BTreeMap::new();
    for (number, entry) in entries.iter().enumerate() {
        for index in indexes(entry) {
            *ports.entry(index).or_default() |= 1 << number;
        }
        let from = if entry.from.is_empty() {
            all_addresses().to_vec()
        } else {
            entry.from.clone()
        };
        for prefix in from {
            of_prefix.entry(prefix).or_default().push(ManagementSource {
                entries: 1 << number,
                named: u32::from(prefix.length() > 0) << number,
            });
        }
    }
    let sources: Vec<_> = flatten(of_prefix)
        .into_iter()
        .map(|(prefix, parts)| {
            let mut all = ManagementSource::default();
            for part in parts {
                all.entries |= part.entries;
                all.named |= part.named;
            }
            (prefix, all)
        })
        .collect();
    bounded("source prefixes", sources.len(), maps::MANAGEMENT_PREFIXES)?;
    Ok(Tables { ports, sources })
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
            protocols: Vec::new(),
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
    fn too_many_entries_are_refused() {
        let error = compile(&vec![entry(&[22], &[]); 33]).err().unwrap();
        assert!(error.to_string().contains("33 entries"), "{error}");
    }
}
