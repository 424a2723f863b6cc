//! The region's portion of the worldwide request limits, which the leader passes to the gates that count.

use weir_coord::zookeeper::StoredWorld;

use crate::daemon::{Coordination, Daemon};

impl Daemon {
    /// Puts the portion into the partition table. Returns the obstacle, unless this node leads and no gate can admit a
    /// strict request under an earlier portion any more.
    pub(super) fn enforce_request_portion(&mut self, stored: &StoredWorld) -> Result<(), String> {
        let Coordination::Fleet(fleet) = &mut self.coordination else {
            return Ok(());
        };
        fleet.set_gates_portion(stored);
        let Some(portion) = stored.portion() else {
            return Ok(());
        };
        match fleet.leader() {
            Some(leader) if leader.gates_enforce(portion.revision, self.clock.steady()) => Ok(()),
            _ => Err("a gate may still have a lease with the earlier portion".to_owned()),
        }
    }
}
