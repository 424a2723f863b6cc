//! Rule 23: a host that comes with the state directory of another fleet.

use std::{collections::BTreeSet, time::Duration};

use weir_coord_core::{
    identity::{Found, Home, Verdict, judge},
    voters::has_majority_in_each,
};
use weir_model::{FleetId, Nanos, NodeId};

use super::World;
use crate::disk::Disk;

/// The identities of this fleet and of the other one.
const FLEETS: [FleetId; 2] = [
    FleetId(NodeId::from_u128(1).0),
    FleetId(NodeId::from_u128(2).0),
];

/// A host that waits outside the fleet.
#[derive(Debug)]
pub(crate) struct ForeignHost {
    home: Home,
    since: Nanos,
}

impl World {
    /// Gives a host that has never run the disk of the only host of another fleet, and lets it boot.
    pub fn bring_stranger(&mut self, host: usize, disk: Disk) {
        let node = self.hosts[host].id;
        let home = Home {
            id: Some(FLEETS[1]),
            // This fleet seems to have begun later, which is the stranger's best case.
            confirmed_at_ms: 0,
            has_documents: true,
            voters: vec![node],
            members: vec![node],
        };
        self.foreign_hosts.insert(
            host,
            ForeignHost {
                home,
                since: self.now,
            },
        );
        self.hosts[host].machine.disk = disk;
        self.hosts[host].stays_powered_off = false;
    }

    /// Takes the next step of a stranger, as the ZooKeeper shell does. Returns false for other hosts.
    pub(crate) fn stays_outside(&mut self, host: usize) -> bool {
        let Some(ForeignHost { home, since }) = self.foreign_hosts.get(&host) else {
            return false;
        };
        if !self.reaches_zookeeper(host) {
            return true;
        }
        let zookeeper = &self.zookeeper;
        let live = BTreeSet::from_iter(zookeeper.sessions.values().map(|session| session.node));
        let found = Found {
            id: Some(FLEETS[0]),
            created_at_ms: 1,
            has_documents: true,
            is_running: !live.is_empty(),
            is_led: zookeeper
                .term
                .leader
                .is_some_and(|leader| live.contains(&leader))
                && has_majority_in_each(std::slice::from_ref(&zookeeper.term.voters), &live),
            hosts: zookeeper
                .roster
                .members
                .iter()
                .map(|member| member.node)
                .chain(live)
                .collect(),
            fellows: [self.hosts[host].id].into(),
        };
        match judge(home, &found, self.now - *since) {
            Verdict::Wait => {}
            Verdict::SetAside => {
                self.foreign_hosts.remove(&host);
                self.kill(host, true, Duration::ZERO);
                self.hosts[host].machine.disk.lose();
            }
            verdict => self
                .oracle
                .report_violation("guarantee 10", format!("{verdict:?} against {found:?}")),
        }
        true
    }
}
