//! The check that elastic limits have one owner while gates reach each other, with or without leases.

use weir_gate_core::{GateId, Partition};
use weir_model::Nanos;

use super::{checks::is_active, limits::USED_PARTITIONS, state::Process};
use crate::world::World;

/// The owner of a partition in the newest table of any gate, while all gates have a working link to it.
#[derive(Clone, Copy, Debug)]
pub(super) struct Reached {
    owner: GateId,
    pub(super) epoch: u64,
    pub(super) since: Nanos,
}

impl World {
    /// Notes the partitions to which G12 applies.
    pub(super) fn observe_reach(&mut self) {
        for partition in 0..USED_PARTITIONS {
            let found = self.reached_owner(Partition(partition as u8));
            let reached = &mut self.gates.oracle.histories[partition].reached;
            let is_same = |known: &Reached| {
                found.is_some_and(|one| (one.owner, one.epoch) == (known.owner, known.epoch))
            };
            *reached = reached.filter(is_same).or(found);
        }
    }

    fn reached_owner(&self, partition: Partition) -> Option<Reached> {
        let active = || (self.gates.processes.iter()).filter(|(_, one)| is_active(one));
        let tables = active().filter_map(|(_, one)| one.engine.newest_table());
        let newest = tables.max_by_key(|table| table.position())?;
        let row = newest.row(partition).filter(|row| !row.is_moving)?;
        let (_, owner) = active().find(|(gate, _)| **gate == row.owner.id)?;
        let reaches = |(&gate, one): (&GateId, &Process)| {
            let is_linked = |from: &Process, to| {
                (from.links.get(&to)).is_some_and(|link| {
                    !link.is_tunnelled && self.gates_connect(from.host, link.host)
                })
            };
            // A gate with a lease follows only the leader, and no gate follows the table of another fleet.
            let may_follow = one.engine.newest_table().is_some_and(|own| {
                own.seed == newest.seed
                    && (own.row(partition) == Some(row)
                        || !one.engine.has_lease(self.gate_time(one.host)))
            });
            may_follow
                && one.stopped_until <= self.now
                && !self.network.is_lossy(one.host, self.now)
                && (gate == row.owner.id
                    || (is_linked(one, row.owner.id) && is_linked(owner, gate)))
        };
        active().all(reaches).then_some(Reached {
            owner: row.owner.id,
            epoch: row.epoch,
            since: self.now,
        })
    }
}
