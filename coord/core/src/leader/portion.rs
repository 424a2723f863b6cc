//! Rule 11, *cut*, for a region's portion of the worldwide limits. Rule 25 confirms a record only after it.

use alloc::vec::Vec;

use weir_model::{Amount, NodeId, Policy, PolicyVersion};

use super::state::Leader;

/// The reason why the hosts may still admit more than a portion.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PortionDelay {
    /// The active or the next policy has a larger portion.
    Larger,
    /// The active policy is unknown, or not yet committed and recorded in ZooKeeper.
    Unrecorded,
    /// These members may still spend under an earlier policy.
    Members(Vec<NodeId>),
    /// The amounts in the ledger still exceed the budget, or other regions still have loans of an earlier policy.
    Leases,
}

impl Leader {
    /// Checks that the hosts admit at most this per cent of each worldwide limit. The caller makes sure that no policy
    /// with a larger portion is on its way to this leader.
    ///
    /// # Errors
    ///
    /// The first step that is missing.
    pub fn check_portion(&self, percent: u32) -> Result<(), PortionDelay> {
        let active = &self.policies.active;
        let is_larger = |policy: &Policy| policy.portion_percent() > Some(percent);
        let next = self.policies.next.as_ref();
        if is_larger(active) || next.is_some_and(|next| is_larger(&next.policy)) {
            return Err(PortionDelay::Larger);
        }
        if self.is_campaigning() || self.lacks_active_policy() {
            return Err(PortionDelay::Unrecorded);
        }
        if self.policies.version == PolicyVersion(0) {
            return Ok(());
        }
        if !self.has_recorded_policy() || self.proposals.committed < self.policies.since {
            return Err(PortionDelay::Unrecorded);
        }
        let has_worldwide = active.portion_percent().is_some();
        let may_spend = |node: &NodeId| {
            !self.roster.without_interfaces.contains(node)
                && (has_worldwide || self.holds_former_limit(*node))
        };
        let members: Vec<NodeId> = self.pending().filter(may_spend).collect();
        if !members.is_empty() {
            return Err(PortionDelay::Members(members));
        }
        let mut over_budget = self.over_budget().filter_map(|limit| active.limit(limit));
        match over_budget.any(|limit| limit.is_worldwide) || self.has_former_loans() {
            true => Err(PortionDelay::Leases),
            false => Ok(()),
        }
    }

    /// Returns true if a node may hold a part of a limit that only earlier policies have. The ledger does not record
    /// whether that was worldwide.
    fn holds_former_limit(&self, node: NodeId) -> bool {
        let mut former = self.ledger.former_limits();
        former.any(|limit| self.ledger.envelope(node, limit) != Amount::ZERO)
    }
}
