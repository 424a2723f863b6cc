//! The daemon's part in a world: it puts the region's portion in force, and reports when a lowered one holds (rule 25).

mod packet_loans;
mod packets;
mod requests;

pub(super) use packet_loans::{borrowed_ratio, next_loan_news};
pub(super) use packets::PacketPortion;

use super::Daemon;
use crate::regions::world::{Surroundings, World};

impl Daemon {
    /// Returns the place of the fleet in a world; `None` on a host alone.
    pub(super) fn world(&self) -> Option<&World> {
        Some(self.belonging.as_ref()?.requests.world())
    }

    pub(super) fn follow_world(&mut self) {
        let Some(world) = self.world().cloned() else {
            return;
        };
        let stored = world.stored();
        let packet_loans = self.follow_packet_loans(&stored);
        let packets = self.enforce_packet_portion(&stored);
        let requests = self.enforce_request_portion(&stored);
        let Some(fleet) = self.coordination.fleet() else {
            return;
        };
        let is_leader = fleet.leader().is_some();
        let lowering = stored
            .state
            .as_ref()
            .filter(|state| is_leader && state.is_lowering());
        let surroundings = Surroundings {
            fleet: self
                .belonging
                .as_ref()
                .and_then(|belonging| belonging.home.id()),
            remote_leader: self.remote_leader(),
            enforced: lowering
                .map(|state| packets.and(requests).map(|()| state.portion().revision)),
            packet_percent: stored
                .portion()
                .and_then(|_| self.view().policy().portion_percent()),
            is_on_trial: fleet.trial().is_some(),
            packet_loans,
        };
        // A term that only changes the voters or records loans must not interrupt the links and the copying.
        world.tick(fleet.keeps_the_lead(), surroundings);
    }
}
