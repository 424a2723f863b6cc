//! The sets of interfaces that the programs read.

use std::collections::BTreeSet;

use aya::maps::{HashMap, Map, MapData, MapError};
use weir_abi::maps;

use super::{Targets, topology::Topology};
use crate::{
    error::{LoadError, refused},
    ethtool::{self, Feature},
    maps::open,
    netlink::Link,
    object::Object,
    pins::PinDirectory,
    typed::typed,
};

/// A map from the index of an interface to 1.
pub(super) struct Marks(HashMap<MapData, u32, u32>);

impl Marks {
    pub(super) fn open(pins: &PinDirectory, name: &str) -> Result<Self, LoadError> {
        typed(name, open(&pins.pin(name), false)?).map(Self)
    }

    /// Replaces the set. Interfaces that stay in it have no gap.
    pub(super) fn set(&mut self, wanted: &BTreeSet<u32>) -> Result<(), MapError> {
        let present: BTreeSet<u32> = self.0.keys().collect::<Result<_, _>>()?;
        present
            .difference(wanted)
            .try_for_each(|index| self.0.remove(index))?;
        wanted
            .difference(&present)
            .try_for_each(|index| self.0.insert(index, &1, 0))
    }
}

/// Tells the programs on which of these interfaces they are to limit the decrypted packets of IPsec.
pub(crate) fn mark_ipsec(object: &Object, targets: &Targets) -> Result<(), LoadError> {
    let name = maps::IPSEC_INTERFACES;
    let links = targets.present().map(|(_, link)| link);
    let of_ipsec = links.filter(|link| matches!(link.kind.as_str(), "xfrm" | "vti" | "vti6"));
    let mut marks = Marks(typed(name, Map::HashMap(object.interface_map(name)?))?);
    let marked = marks.set(&of_ipsec.map(|link| link.index).collect());
    marked.map_err(|source| refused(name, source))
}

/// Returns the interfaces that match a pattern of `inside`. One that shares packets with a protected interface is never
/// inside, or a sender from outside could make records.
pub(super) fn inside(
    patterns: &[String],
    topology: &Topology,
    protected: &[&Link],
) -> BTreeSet<u32> {
    let matches = |link: &&Link| {
        patterns
            .iter()
            .any(|pattern| match pattern.strip_suffix('*') {
                Some(start) => link.name.starts_with(start),
                None => link.name == *pattern,
            })
    };
    let is_outside = |link: &Link| {
        protected
            .iter()
            .any(|one| one.index == link.index || topology.overlap(one, link))
    };
    let links = topology
        .0
        .iter()
        .filter(matches)
        .filter(|link| !is_outside(link));
    links.map(|link| link.index).collect()
}

/// Returns true if generic XDP receives merged packets on this interface. Attaching switches merging off, but not
/// where it is fixed, nor what a virtual interface gets from its sender.
pub(super) fn merges(link: &Link) -> bool {
    let settings = ethtool::settings(&link.name);
    !link.kind.is_empty() || settings.lro != Feature::Off || settings.hardware_gro != Feature::Off
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::hooks::topology::tests::host;

    #[test]
    fn interfaces_with_packets_from_outside_are_never_inside() {
        let host = host();
        let inside = |patterns: &[&str]| {
            let patterns = Vec::from_iter(patterns.iter().map(ToString::to_string));
            let indexes = inside(&patterns, &host, &[host.named("bond0").unwrap()]);
            Vec::from_iter(
                indexes
                    .iter()
                    .map(|index| host.link(*index).unwrap().name.as_str()),
            )
        };
        assert_eq!(inside(&["br*", "gre1", "eth"]), ["br1", "gre1"]);
        assert_eq!(inside(&["eth*", "bond0"]), ["eth2", "eth3"]);
    }
}
