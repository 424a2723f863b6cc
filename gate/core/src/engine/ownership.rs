//! The two ways in which servers agree on the owner of a partition.

use alloc::boxed::Box;
use core::{num::NonZeroU32, time::Duration};

use weir_model::partition::{GateId, GatePhase, Partition};

use crate::{fleet::Fleet, leaderless::Leaderless, links::Links, owners::Phase};

#[derive(Debug)]
pub(super) enum Ownership {
    /// By rendezvous order among the servers that reach each other, without leases.
    Leaderless(Box<Leaderless>),
    /// By the table of a fleet's leader.
    Fleet(Box<Fleet>),
}

impl Ownership {
    pub(super) fn owns(&self, partition: Partition, now: Duration) -> bool {
        match self {
            Self::Leaderless(members) => members.owns(partition),
            Self::Fleet(fleet) => fleet.owns(partition, now),
        }
    }

    /// Returns true if the server `me` counts the elastic limits of a partition.
    pub(super) fn counts_elastic(&self, partition: Partition, me: GateId) -> bool {
        match self {
            Self::Leaderless(members) => members.owns(partition),
            Self::Fleet(fleet) => fleet.counts_elastic(partition, me),
        }
    }

    /// Returns true for a gate of a fleet without a lease.
    pub(super) fn lacks_lease(&self, now: Duration) -> bool {
        self.fleet().is_some_and(|fleet| !fleet.has_lease(now))
    }

    /// Returns true while a partition's requests wait for the counts and rows of other servers.
    pub(super) fn is_closed_for(&self, partition: Partition) -> bool {
        self.members()
            .is_some_and(|members| members.barrier.is_closed_for(partition))
    }

    /// Returns the epoch of a partition, whoever owns it.
    pub(super) fn epoch(&self, partition: Partition) -> u64 {
        match self {
            Self::Leaderless(members) => members.epoch(partition),
            Self::Fleet(fleet) => fleet.epoch(partition),
        }
    }

    /// Returns the other server that receives a partition's messages, if it has a link.
    pub(super) fn route(&self, partition: Partition, links: &Links) -> Option<GateId> {
        match self {
            Self::Leaderless(members) => members.route(partition, links),
            Self::Fleet(fleet) => fleet.route(partition, links),
        }
    }

    /// Returns the number of servers between which a limit without an owner is divided.
    pub(super) fn servers(&self, links: &Links) -> NonZeroU32 {
        match self {
            Self::Leaderless(_) => {
                NonZeroU32::MIN.saturating_add(u32::try_from(links.peers.len()).unwrap_or(u32::MAX))
            }
            Self::Fleet(fleet) => fleet.gates(),
        }
    }

    pub(super) fn phase(&self) -> Phase {
        match self {
            Self::Leaderless(members) => members.phase(),
            Self::Fleet(fleet) if fleet.phase == GatePhase::Serving => Phase::Active,
            Self::Fleet(_) => Phase::Leaving,
        }
    }

    pub(super) fn members(&self) -> Option<&Leaderless> {
        match self {
            Self::Leaderless(members) => Some(members),
            Self::Fleet(_) => None,
        }
    }

    pub(super) fn members_mut(&mut self) -> Option<&mut Leaderless> {
        match self {
            Self::Leaderless(members) => Some(members),
            Self::Fleet(_) => None,
        }
    }

    pub(super) fn fleet(&self) -> Option<&Fleet> {
        match self {
            Self::Leaderless(_) => None,
            Self::Fleet(fleet) => Some(fleet),
        }
    }

    pub(super) fn fleet_mut(&mut self) -> Option<&mut Fleet> {
        match self {
            Self::Leaderless(_) => None,
            Self::Fleet(fleet) => Some(fleet),
        }
    }
}
