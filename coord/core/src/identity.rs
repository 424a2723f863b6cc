//! Rule 23, *identity*: a host takes part only in the fleet to which its saved state belongs.
//!
//! Nodes store their copies of documents, keys and bans again when ZooKeeper lacks them. A host that has moved from
//! another fleet of the same name would so replace the data of its new one. Therefore a node compares identities
//! before it reads or writes anything else, and asks [`judge`] what to do.

use alloc::{collections::BTreeSet, vec::Vec};
use core::time::Duration;

use serde::{Deserialize, Serialize};
use weir_model::{FleetId, NodeId};

use crate::voters::majority;

/// The time for which a host waits for the other voters of its fleet, before it sets its files aside.
pub const PATIENCE: Duration = Duration::from_secs(10);

/// The `identity` znode.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct IdentityRecord {
    /// The identity of the fleet.
    pub id: FleetId,
    /// The fleet whose records were deleted when this one returned, if there was one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub displaced: Option<FleetId>,
    /// The identity that the same hosts had before a restore gave them this one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub before_restore: Option<FleetId>,
    /// True until all those records are deleted.
    #[serde(default, skip_serializing_if = "core::ops::Not::not")]
    pub is_displacing: bool,
}

/// The fleet to which a host's state directory belongs.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Home {
    /// Its identity; `None` on a new host, and in the files of an older release.
    pub id: Option<FleetId>,
    /// The last time at which ZooKeeper had that identity, in milliseconds since 1970.
    pub confirmed_at_ms: u64,
    /// True if the host has limits, a requests file, keys or bans.
    pub has_documents: bool,
    /// The saved voters.
    pub voters: Vec<NodeId>,
    /// The saved members.
    pub members: Vec<NodeId>,
}

/// The fleet in ZooKeeper.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Found {
    /// Its identity; `None` if no node of this release has joined it yet.
    pub id: Option<FleetId>,
    /// The time at which its znodes were created, in milliseconds since 1970.
    pub created_at_ms: u64,
    /// True if it has limits, a requests file, keys or bans.
    pub has_documents: bool,
    /// True if its leader and a majority of its voters are registered.
    pub is_led: bool,
    /// True if any node is registered.
    pub is_running: bool,
    /// Its members and registered nodes.
    pub hosts: BTreeSet<NodeId>,
    /// The hosts that wait outside it with the identity of the [`Home`], this one included.
    pub fellows: BTreeSet<NodeId>,
}

/// The next step of a host.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// Take part. The host adopts the fleet's identity, or gives it one if it has none.
    Join,
    /// Write the host's identity over that of a fleet without documents, which a new host has begun, or over a
    /// wrong one of its own fleet.
    Claim,
    /// Delete the records of a smaller fleet that has begun since ZooKeeper lost those of the host's fleet.
    Displace,
    /// Stay outside with the saved documents, and ask again.
    Wait,
    /// Set the files aside, and join as a new host.
    SetAside,
}

/// Returns the next step of a host that has `waited` outside the fleet.
#[must_use]
pub fn judge(home: &Home, found: &Found, waited: Duration) -> Verdict {
    let is_own = match (home.id, found.id) {
        (Some(own), Some(stored)) => own == stored,
        // Without both identities, a common host shows that it is the same fleet. Records that nobody uses may be an
        // old copy, whose hosts have all been replaced.
        _ => {
            home.members.is_empty()
                || found.hosts.is_empty()
                || (!found.is_running && waited >= PATIENCE)
                || home.members.iter().any(|node| found.hosts.contains(node))
        }
    };
    if is_own {
        return Verdict::Join;
    }
    if !home.has_documents {
        // With its saved term and roster, rule 20 could replace those of the other fleet.
        return match found.has_documents && home.id.is_some() && found.id.is_some() {
            true => Verdict::SetAside,
            false => Verdict::Join,
        };
    }
    if !found.has_documents {
        return match home.id.zip(found.id) {
            Some(_) => Verdict::Claim,
            None => Verdict::Join,
        };
    }
    // Its own hosts have this identity, so somebody has overwritten the record, as the restore of an older release does.
    if home.id.is_some() && 2 * found.fellows.intersection(&found.hosts).count() > found.hosts.len()
    {
        return Verdict::Claim;
    }
    let confirming = home
        .voters
        .iter()
        .filter(|voter| found.fellows.contains(voter))
        .count();
    let is_confirmed = home.id.is_some() && confirming >= majority(home.voters.len());
    // A fleet that existed while this host was in its own has not taken the place of that.
    let is_successor = found.created_at_ms > home.confirmed_at_ms;
    if is_confirmed && is_successor && found.fellows.len() > found.hosts.len() {
        Verdict::Displace
    } else if found.is_led && waited >= PATIENCE && !(is_confirmed && confirming > 1) {
        Verdict::SetAside
    } else {
        Verdict::Wait
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn nodes<T: FromIterator<NodeId>>(numbers: &[u128]) -> T {
        numbers
            .iter()
            .map(|number| NodeId::from_u128(*number))
            .collect()
    }

    fn fleet(number: u128) -> Option<FleetId> {
        Some(FleetId(NodeId::from_u128(number).0))
    }

    fn home(voters: &[u128]) -> Home {
        Home {
            id: fleet(1),
            confirmed_at_ms: 100,
            has_documents: true,
            voters: nodes(voters),
            members: nodes(voters),
        }
    }

    fn working(hosts: &[u128], created_at_ms: u64, fellows: &[u128]) -> Found {
        Found {
            id: fleet(2),
            created_at_ms,
            has_documents: true,
            is_led: true,
            is_running: true,
            hosts: nodes(hosts),
            fellows: nodes(fellows),
        }
    }

    #[test]
    fn no_host_alone_outvotes_a_fleet_with_documents() {
        for (voters, created_at_ms) in [(&[1][..], 50), (&[1], 200), (&[1, 2, 3], 200)] {
            let found = working(&[7], created_at_ms, &[1]);
            assert_eq!(judge(&home(voters), &found, Duration::ZERO), Verdict::Wait);
            assert_eq!(judge(&home(voters), &found, PATIENCE), Verdict::SetAside);
            let without_leader = Found {
                is_led: false,
                ..found
            };
            assert_eq!(
                judge(&home(voters), &without_leader, PATIENCE),
                Verdict::Wait
            );
        }
    }

    #[test]
    fn a_majority_displaces_only_a_smaller_fleet_that_has_taken_its_place() {
        let home = home(&[1, 2, 3]);
        assert_eq!(
            judge(&home, &working(&[7], 200, &[1, 2]), Duration::ZERO),
            Verdict::Displace
        );
        assert_eq!(
            judge(&home, &working(&[7], 50, &[1, 2]), PATIENCE),
            Verdict::Wait
        );
        assert_eq!(
            judge(&home, &working(&[7, 8, 9], 200, &[1, 2, 3]), PATIENCE),
            Verdict::Wait
        );
    }

    #[test]
    fn a_new_host_that_comes_first_makes_no_strangers() {
        let begun = Found {
            has_documents: false,
            ..working(&[7], 200, &[1])
        };
        assert_eq!(judge(&home(&[1, 2, 3]), &begun, PATIENCE), Verdict::Claim);
        let new = Home {
            has_documents: false,
            ..home(&[7])
        };
        assert_eq!(
            judge(&new, &working(&[1, 2, 3], 200, &[7]), Duration::ZERO),
            Verdict::SetAside
        );
        assert_eq!(judge(&new, &begun, Duration::ZERO), Verdict::Join);
    }

    #[test]
    fn an_overwritten_identity_is_written_again_by_a_majority_of_the_fleet() {
        let home = home(&[1, 2, 3]);
        assert_eq!(
            judge(&home, &working(&[1, 2, 3], 50, &[1]), Duration::ZERO),
            Verdict::Wait
        );
        assert_eq!(
            judge(&home, &working(&[1, 2, 3], 50, &[1, 2]), Duration::ZERO),
            Verdict::Claim
        );
    }

    #[test]
    fn without_identities_a_common_host_decides() {
        for (own, stored) in [(None, None), (None, fleet(2)), (fleet(1), None)] {
            let home = Home {
                id: own,
                ..home(&[1, 2, 3])
            };
            let found = |hosts| Found {
                id: stored,
                ..working(hosts, 50, &[1])
            };
            assert_eq!(judge(&home, &found(&[2, 3]), Duration::ZERO), Verdict::Join);
            assert_eq!(judge(&home, &found(&[7, 8]), PATIENCE), Verdict::SetAside);
            let electing = Found {
                is_led: false,
                ..found(&[7, 8])
            };
            assert_eq!(judge(&home, &electing, PATIENCE), Verdict::Wait);
            let old_copy = Found {
                is_running: false,
                ..electing
            };
            assert_eq!(judge(&home, &old_copy, PATIENCE), Verdict::Join);
        }
    }
}
