//! The two ways in which servers agree on the owner of a partition.

use alloc::boxed::Box;
use core::{num::NonZeroU32, time::Duration};

use weir_model::partition::{GateId, GatePhase, Partition};

use crate::{fleet::Fleet, links::Links, members::Members, owners::Phase};

#[derive(Debug)]
pub(super) enum Ownership {
    /// By rendezvous order among the servers that reach each other, without leases and copies.
    Members(Members),
    /// By the table of a fleet's leader.
    Fleet(Box<Fleet>),
}

impl Ownership {
    pub(super) fn owns(&self, partition: Partition, now: Duration) -> bool {
        match self {
            Self::Members(members) => members.owns(partition),
            Self::Fleet(fleet) => fleet.owns(partition, now),
        }
    }

    /// Returns the epoch of a partition, whoever owns it.
    pub(super) fn epoch(&self, partition: Partition) -> u64 {
        match self {
            Self::Members(members) => members.epoch(partition),
            Self::Fleet(fleet) => fleet.epoch(partition),
        }
    }

    /// Returns the other server that receives a partition's messages, if it has a link.
    pub(super) fn route(&self, partition: Partition, links: &Links) -> Option<GateId> {
        match self {
            Self::Members(members) => members.route(partition, links),
            Self::Fleet(fleet) => fleet.route(partition, links),
        }
    }

    /// Returns the number of servers between which a limit without an owner is divided.
    pub(super) fn servers(&self, links: &Links) -> NonZeroU32 {
        match self {
            Self::Members(_) => {
                NonZeroU32::MIN.saturating_add(u32::try_from(links.peers.len()).unwrap_or(u32::MAX))
            }
            Self::Fleet(fleet) => fleet.gates(),
        }
    }

    pub(super) fn phase(&self) -> Phase {
        match self {
            Self::Members(members) => members.phase,
            Self::Fleet(fleet) if fleet.phase == GatePhase::Serving => Phase::Active,
            Self::Fleet(_) => Phase::Leaving,
        }
    }

    pub(super) fn fleet(&self) -> Option<&Fleet> {
        match self {
            Self::Members(_) => None,
            Self::Fleet(fleet) => Some(fleet),
        }
    }

    pub(super) fn fleet_mut(&mut self) -> Option<&mut Fleet> {
        match self {
            Self::Members(_) => None,
            Self::Fleet(fleet) => Some(fleet),
        }
    }
}
