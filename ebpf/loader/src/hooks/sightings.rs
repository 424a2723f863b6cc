//! Finds the interfaces that receive packets while the program sees none, whatever the cause.
//!
//! The daemon sets a bit for each interface, and the program clears it with the next packet. The kernel counts the
//! received packets by itself.

use std::{collections::BTreeMap, error::Error};

use aya::maps::{Array, Map, MapData};
use weir_abi::maps::{self, interface_bit};

use super::topology::Topology;
use crate::{
    error::LoadError,
    netlink::{self, Link},
    object::Object,
    options::Hook,
    typed::typed,
};

/// The number of packets in a row that must miss the program. A card also counts some frames that it discards.
const MIN_UNSEEN_PACKETS: u64 = 10;
/// The number of checks for which a card's counter may lag. Some drivers fetch it from the hardware every two seconds.
const LAGGING_CHECKS: u32 = 3;

/// The evidence about the interfaces, from checks that are about a second apart.
pub(crate) struct Sightings {
    unseen: Array<MapData, u64>,
    /// By the index of the interface.
    tallies: BTreeMap<u32, Tally>,
}

/// The packets of an interface since the program has last seen one.
#[derive(Clone, Copy, Debug)]
struct Tally {
    /// The kernel's counter at the latest check.
    received: u64,
    checks: u32,
    /// The packets between the last two checks, which may still have been in a queue.
    recent: u64,
    /// The earlier ones.
    unseen: u64,
}

impl Tally {
    const fn new(received: u64) -> Self {
        Self {
            received,
            checks: 0,
            recent: 0,
            unseen: 0,
        }
    }

    /// Records a check without a sighting. The first `lag` ones add no packets, and each leaves `excused` packets out.
    const fn add(&mut self, received: u64, lag: u32, excused: u64) {
        self.checks = self.checks.saturating_add(1);
        self.unseen = self.unseen.saturating_add(self.recent);
        if self.checks > lag {
            self.recent = received
                .saturating_sub(self.received)
                .saturating_sub(excused);
        }
        self.received = received;
    }

    const fn is_blind(&self) -> bool {
        self.unseen >= MIN_UNSEEN_PACKETS
    }
}

impl Sightings {
    pub(crate) fn open(object: &Object) -> Result<Self, LoadError> {
        let name = maps::UNSEEN_INTERFACES;
        Ok(Self {
            unseen: typed(name, Map::Array(object.interface_map(name)?))?,
            tallies: BTreeMap::new(),
        })
    }

    /// Compares the counters of the interfaces behind these hooks with the program's bits, and sets those again.
    pub(super) fn check(
        &mut self,
        topology: &Topology,
        hooked: &[(&Link, Hook)],
    ) -> Result<(), Box<dyn Error>> {
        let links = hooked
            .iter()
            .flat_map(|(link, hook)| receivers(topology, link, *hook));
        // The counters come first, so that a packet which arrives meanwhile is seen before it is counted.
        let counted = links.map(|link| Ok((link, netlink::received_packets(link.index)?)));
        let counted = counted.collect::<std::io::Result<Vec<_>>>()?;
        let unseen = self.unseen.get(&0, 0)?;
        let all = counted
            .iter()
            .fold(0, |bits, (link, _)| bits | interface_bit(link.index));
        if unseen != all {
            self.unseen.set(0, &all, 0)?;
        }
        let tallies = counted.into_iter().map(|(link, received)| {
            let earlier = self.tallies.get(&link.index).copied();
            let Some(mut tally) = earlier.filter(|_| unseen & interface_bit(link.index) != 0)
            else {
                return (link.index, Tally::new(received));
            };
            let (lag, excused) = allowance(&link.kind, topology.directly_below(link).len());
            tally.add(received, lag, excused);
            (link.index, tally)
        });
        self.tallies = tallies.collect();
        Ok(())
    }

    /// Describes each interface whose packets do not reach the program at its hook.
    pub(super) fn problems(&self, topology: &Topology, hooked: &[(&Link, Hook)]) -> Vec<String> {
        let mut problems = Vec::new();
        for (link, hook) in hooked {
            let remedy = match hook {
                Hook::Native | Hook::Generic => {
                    "its driver does not run the XDP program, so use the mode `tc`"
                }
                Hook::Tc => "another program or filter takes them first",
            };
            let mut blind = receivers(topology, link, *hook);
            blind.retain(|one| self.tallies.get(&one.index).is_some_and(Tally::is_blind));
            problems.extend(blind.iter().map(|one| {
                format!(
                    "{} receives packets, but none reaches the limits: {remedy}",
                    one.name
                )
            }));
        }
        problems
    }
}

/// Returns the `lag` and `excused` of [`Tally::add`] for a kind of interface with this number of members.
fn allowance(kind: &str, members: usize) -> (u32, u64) {
    match kind {
        "" => (LAGGING_CHECKS, 0),
        // Each member may receive one frame of LACP a second, which the bond counts and consumes.
        "bond" | "team" => (LAGGING_CHECKS, 2 * members as u64),
        // These count and consume the keepalives and handshakes of any number of peers.
        "wireguard" | "ppp" => (0, u64::MAX),
        _ => (0, 0),
    }
}

/// Returns the interfaces as whose packets the program sees those of a hook. Native XDP of a bond runs on its members.
fn receivers<'t>(topology: &'t Topology, link: &'t Link, hook: Hook) -> Vec<&'t Link> {
    let members = topology.directly_below(link);
    if hook != Hook::Native || members.is_empty() {
        return vec![link];
    }
    members
        .into_iter()
        .flat_map(|member| receivers(topology, member, hook))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the number of the first check that finds the interface blind, with these values of its counter.
    fn first_blind(counters: &[u64], lag: u32, excused: u64) -> Option<usize> {
        let mut tally = Tally::new(100);
        counters.iter().position(|received| {
            tally.add(*received, lag, excused);
            tally.is_blind()
        })
    }

    #[test]
    fn unseen_packets_count_from_the_next_check_on() {
        assert_eq!(first_blind(&[110, 110], 0, 0), Some(1));
        assert_eq!(first_blind(&[104, 108, 112, 112], 0, 0), Some(3));
        assert_eq!(first_blind(&[109; 9], 0, 0), None);
    }

    #[test]
    fn the_keepalives_of_an_idle_tunnel_are_no_evidence() {
        let counters = Vec::from_iter((1..99).map(|second| 100 + 40 * second));
        let blind = ["wireguard", "ppp", "veth"].map(|kind| {
            let (lag, excused) = allowance(kind, 0);
            first_blind(&counters, lag, excused)
        });
        assert_eq!(blind, [None, None, Some(1)]);
    }

    #[test]
    fn late_and_reset_counters_and_a_bonds_own_frames_are_no_evidence() {
        assert_eq!(first_blind(&[100, 900, 900, 900, 900, 900], 3, 0), None);
        assert_eq!(first_blind(&[100, 900, 900, 950, 950], 3, 0), Some(4));
        assert_eq!(first_blind(&[0, 0, 0], 0, 0), None);
        assert_eq!(
            first_blind(
                &Vec::from_iter((1..99).map(|second| 100 + 2 * second)),
                3,
                4
            ),
            None
        );
    }
}
