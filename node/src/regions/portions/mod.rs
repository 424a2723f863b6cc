//! The part of the daemon's loop in a world: it puts the region's portion in force, passes loans to the leader, and
//! reports when a lowered portion holds (rule 25).

mod loans;
mod packets;

use weir_coord::{fleet::Fleet, zookeeper::StoredWorld};
use weir_model::{FleetId, Nanos, Policy};

pub(crate) use loans::borrowed_ratio;
use packets::PacketPortion;

use crate::{
    regions::world::{TickState, World},
    rpc::Leader,
};

/// The region's portions of the packet limits and of the request limits.
pub(crate) struct Portions {
    world: World,
    pub(crate) packets: PacketPortion,
}

impl Portions {
    pub(crate) fn new(world: World) -> Self {
        Self {
            world,
            packets: PacketPortion::default(),
        }
    }

    /// Takes the next steps, and passes their state to the tasks of the world. `policy` is the one that this host
    /// enforces.
    pub(crate) fn tick(
        &mut self,
        fleet: &mut Fleet,
        fleet_id: Option<FleetId>,
        remote_leader: Option<Leader>,
        policy: Option<&Policy>,
        now: Nanos,
    ) {
        let stored = self.world.stored();
        self.receive_loans(fleet, now);
        let packet_loans = loans::state(fleet, &stored, policy, now);
        let packets = self.packets.enforce(fleet, &stored);
        let requests = enforce_for_gates(fleet, &stored, now);
        let is_leader = fleet.leader().is_some();
        let lowering = stored
            .state
            .as_ref()
            .filter(|state| is_leader && state.is_lowering());
        let tick_state = TickState {
            fleet: fleet_id,
            remote_leader,
            enforced: lowering
                .map(|state| packets.and(requests).map(|()| state.portion().revision)),
            packet_percent: stored.portion().and_then(|_| policy?.portion_percent()),
            is_on_trial: fleet.trial().is_some(),
            packet_loans,
        };
        // A term that only changes the voters or records loans must not interrupt the links and the copying.
        self.world.tick(fleet.keeps_the_lead(), tick_state);
    }
}

/// Puts the portion into the partition table. Returns the obstacle, unless this node leads and no gate can admit a
/// strict request under an earlier portion any more.
fn enforce_for_gates(fleet: &mut Fleet, stored: &StoredWorld, now: Nanos) -> Result<(), String> {
    fleet.set_gates_portion(stored);
    let Some(portion) = stored.portion() else {
        return Ok(());
    };
    match fleet.leader() {
        Some(leader) if leader.gates_enforce(portion.revision, now) => Ok(()),
        _ => Err("a gate may still have a lease with the earlier portion".to_owned()),
    }
}
