//! The paths of arriving packets through stacked interfaces, such as a card, its bond, and a VLAN of that bond.
//!
//! A tunnel is no part of a stack, since its outer and inner packets are different packets.

use crate::netlink::Link;

/// Kinds of interfaces that receive some of the packets of the interface below.
const SELECTING: [&str; 5] = ["vlan", "macvlan", "macvtap", "ipvlan", "ipvtap"];
/// Kinds of masters whose hooks see no packets of their members.
const WITHOUT_PACKETS: [&str; 2] = ["vrf", "openvswitch"];

/// The interfaces of a network namespace. The kernel allows no cycles among them.
#[derive(Clone, Debug, Default)]
pub(crate) struct Topology(pub(super) Vec<Link>);

impl Topology {
    pub(super) fn link(&self, index: u32) -> Option<&Link> {
        self.0.iter().find(|link| link.index == index)
    }

    pub(super) fn named(&self, name: &str) -> Option<&Link> {
        self.0.iter().find(|link| link.name == name)
    }

    /// Returns the interfaces from which this one gets its packets.
    pub(super) fn directly_below(&self, link: &Link) -> Vec<&Link> {
        let kind = link.kind.as_str();
        let is_below = |other: &&Link| match SELECTING.contains(&kind) {
            true => link.lower == Some(other.index),
            false => other.master == Some(link.index) && !WITHOUT_PACKETS.contains(&kind),
        };
        self.0.iter().filter(is_below).collect()
    }

    /// Returns true if some packet passes both interfaces.
    pub(super) fn overlap(&self, one: &Link, other: &Link) -> bool {
        self.is_below(one, other) || self.is_below(other, one)
    }

    /// Returns true if some packets of one interface go on to another.
    pub(super) fn is_below(&self, lower: &Link, upper: &Link) -> bool {
        let below = self.directly_below(upper);
        below
            .iter()
            .any(|link| link.index == lower.index || self.is_below(lower, link))
    }

    /// Returns true if every packet of another interface passes `hooked`, or one of its members.
    pub(super) fn covers(&self, hooked: &Link, other: &Link) -> bool {
        let is_or_covers = |link: &Link| link.index == hooked.index || self.covers(hooked, link);
        if self
            .aggregate_of(other)
            .is_some_and(|bond| self.is_or_is_in(bond, hooked))
        {
            return true;
        }
        // A member never covers its bond, so that members can join later.
        let below = self.directly_below(other);
        !is_aggregate(other) && !below.is_empty() && below.into_iter().all(is_or_covers)
    }

    /// Returns true if an interface takes packets from a member of a bond before the bond gets them, as a VLAN on that
    /// member does.
    pub(super) fn bypasses(&self, link: &Link, bond: &Link) -> bool {
        let is_member = |link: &Link| link.index != bond.index && self.is_or_is_in(link, bond);
        let mut below = self.directly_below(link).into_iter();
        !self.is_or_is_in(link, bond)
            && below.any(|lower| is_member(lower) || self.bypasses(lower, bond))
    }

    fn is_or_is_in(&self, link: &Link, aggregate: &Link) -> bool {
        link.index == aggregate.index
            || self
                .aggregate_of(link)
                .is_some_and(|bond| self.is_or_is_in(bond, aggregate))
    }

    /// Returns the members of a bond, or the bond of a member. The kernel allows XDP programs only on one side.
    pub(super) fn bonded_with(&self, link: &Link) -> Vec<&Link> {
        match link.kind.as_str() {
            "bond" => self.directly_below(link),
            _ => Vec::from_iter(self.aggregate_of(link).filter(|bond| bond.kind == "bond")),
        }
    }

    /// Returns the bond, the team, or the synthetic card of a hypervisor that receives all packets of this interface.
    pub(super) fn aggregate_of(&self, link: &Link) -> Option<&Link> {
        self.link(link.master?)
            .filter(|master| is_aggregate(master))
    }
}

fn is_aggregate(link: &Link) -> bool {
    matches!(link.kind.as_str(), "bond" | "team" | "")
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    /// Returns two cards in a bond with a VLAN, a bridge with one port, a bridge with two, and a tunnel.
    pub(in crate::hooks) fn host() -> Topology {
        let links = [
            ("eth0", "", Some(3), None),
            ("eth1", "", Some(3), None),
            ("bond0", "bond", None, None),
            ("bond0.7", "vlan", Some(5), Some(3)),
            ("br0", "bridge", None, None),
            ("eth2", "", Some(8), None),
            ("eth3", "", Some(8), None),
            ("br1", "bridge", Some(10), None),
            ("gre1", "gre", None, Some(6)),
            ("red", "vrf", None, None),
        ];
        let links = (1..)
            .zip(links)
            .map(|(index, (name, kind, master, lower))| Link {
                index,
                name: name.to_owned(),
                kind: kind.to_owned(),
                device_type: libc::ARPHRD_ETHER,
                master,
                lower,
                ..Link::default()
            });
        Topology(links.collect())
    }

    fn pairs(holds: impl Fn(&Topology, &Link, &Link) -> bool) -> Vec<String> {
        let host = host();
        let all = host
            .0
            .iter()
            .flat_map(|one| host.0.iter().map(move |other| (one, other)));
        let found = all.filter(|(one, other)| holds(&host, one, other));
        found
            .map(|(one, other)| format!("{} {}", one.name, other.name))
            .collect()
    }

    #[test]
    fn a_hook_covers_the_interfaces_whose_packets_all_pass_it() {
        assert_eq!(
            pairs(Topology::covers),
            [
                "bond0 eth0",
                "bond0 eth1",
                "bond0 bond0.7",
                "bond0 br0",
                "bond0.7 br0"
            ]
        );
    }

    #[test]
    fn other_stacked_interfaces_overlap_in_part() {
        let in_part = |host: &Topology, one: &Link, other: &Link| {
            one.index < other.index
                && host.overlap(one, other)
                && !host.covers(one, other)
                && !host.covers(other, one)
        };
        assert_eq!(
            pairs(in_part),
            [
                "eth0 bond0.7",
                "eth0 br0",
                "eth1 bond0.7",
                "eth1 br0",
                "eth2 br1",
                "eth3 br1"
            ]
        );
    }
}
