//! The check that running members have room for a revision of the packet limits.

use tonic::Status;
use weir_language::splits;
use weir_loader::Dataplane;
use weir_model::Policy;

use super::Daemon;
use crate::slots::HostSlots;

impl Daemon {
    /// Returns the slots of the running members, or of a host alone.
    pub(super) fn host_slots(&self) -> HostSlots {
        let Some(fleet) = self.mode.fleet() else {
            let slots = self.enforcement.dataplane().map(Dataplane::limit_slots);
            return HostSlots::of_host(&self.node_info.name, slots);
        };
        let live = fleet.live().iter().map(|live| &live.record);
        HostSlots::of_members(live, fleet.members())
    }

    /// Returns the problems of members that have joined or returned with too few slots for a stored revision.
    pub(super) fn slot_problems(&self) -> Vec<String> {
        let Some(fleet) = self.mode.fleet() else {
            return Vec::new();
        };
        let slots = self.host_slots();
        let ((version, active), next) = fleet.policies();
        let in_force = slots.check(&format!("revision {version}"), active.limits.len());
        let pending = next.and_then(|(version, next)| {
            let subject = format!("the coming revision {version}, which `weir rollback` cancels");
            slots.check(&subject, next.limits.len()).err()
        });
        in_force.err().into_iter().chain(pending).collect()
    }
}

/// Refuses the text to store for `policy` unless all hosts have room for it. The text may have arms beside those limits.
/// `subject` names the policy in the error.
pub(super) fn check_slots(
    slots: &HostSlots,
    subject: &str,
    policy: &Policy,
    stored: &str,
) -> Result<(), Status> {
    let mut checked = slots.check(subject, policy.limits.len());
    if checked.is_ok() && splits::base(stored).len() < stored.len() {
        let with_arms = weir_language::parse(stored).unwrap_or_default();
        let subject = format!("{subject} and the arms of running experiments");
        checked = slots.check(&subject, with_arms.limits.len());
    }
    checked.map_err(Status::failed_precondition)
}
