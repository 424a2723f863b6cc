//! The beginning of a limit's bucket under a new policy.
//!
//! A limit that is new, or whose units or guarantee have changed, gets a new bucket. That has its grant and tokens
//! before the first packet reaches it:
//!
//! | limit | grant | tokens |
//! | --- | --- | --- |
//! | changed | the [converted](crate::carry) rest of its lease, or its kept share | those of the former bucket |
//! | new and local, or on a host alone | the budget | the burst |
//! | new and shared | its share in the proposal; none with a written `strict` | the burst of that share |
//!
//! With a written `strict`, the first commit under the policy fills each host's share instead. A host that misses the
//! first proposal starts empty, since others may have spent its part of the burst.

use alloc::{collections::BTreeMap, vec::Vec};
use core::time::Duration;

use weir_model::{
    Amount, FirstTokens, Limit, LimitId, Nanos, Policy, PolicyDocument, PolicyVersion,
    message::Propose,
};

use super::{
    interface::{FirstGrant, Host},
    limits::HostLimits,
};
use crate::{carry::rescale_lease, follower::Grant};

/// The length of the first lease on a host alone. Its own leader replaces that after a tick.
const FIRST_LEASE_ALONE: Duration = Duration::from_secs(10);

impl HostLimits {
    /// Returns the proposal that activates `next`, if it is among the first under that policy and this host has the one
    /// that it replaces.
    fn first_proposal(&self, next: PolicyVersion) -> Option<&Propose> {
        let proposal = self.follower.as_ref()?.proposal()?;
        let is_first = proposal.policy == next && proposal.replaced == Some(self.policy_version());
        (is_first && !proposal.lease.is_zero()).then_some(proposal)
    }

    /// Returns the active limit whose tokens are valid for `limit`; `None` if that is new.
    fn predecessor(&self, limit: &Limit) -> Option<&Limit> {
        let before = self.policy()?.policy.limit(limit.id)?;
        (before.per.is_none() && before.cost == limit.cost && !before.is_block()).then_some(before)
    }

    /// Returns the limits that the first commit under a policy fills.
    pub(super) fn limits_to_fill(&self, next: &PolicyDocument) -> Vec<LimitId> {
        let is_first = self.first_proposal(next.version).is_some();
        let is_due = |limit: &&Limit| {
            is_first && limit.is_exact && limit.is_leased() && self.predecessor(limit).is_none()
        };
        let limits = next.policy.limits.iter();
        limits.filter(is_due).map(|limit| limit.id).collect()
    }

    /// Fills the buckets of new limits if the grants just installed are those of the policy's first commit.
    pub(super) fn fill_new_limits(&mut self, host: &mut impl Host) {
        let new = core::mem::take(&mut self.unfilled);
        let proposal = self.follower.as_ref().and_then(|one| one.proposal());
        if !new.is_empty() && proposal.is_some_and(|proposal| proposal.replaced.is_some()) {
            host.fill(&new);
        }
    }

    /// Returns the beginnings of the buckets that a policy creates. `kept` has the kept shares in its proportions.
    pub(super) fn first_grants(
        &self,
        next: &PolicyDocument,
        kept: &BTreeMap<LimitId, Amount>,
        host: &impl Host,
        now: Nanos,
    ) -> Vec<FirstGrant> {
        let proposal = self.first_proposal(next.version);
        let rows = proposal
            .into_iter()
            .flat_map(|proposal| proposal.rows.iter());
        let proposed = BTreeMap::from_iter(rows.map(|row| (row.limit, row.amount)));
        let first_grant = |limit: &Limit| {
            let before = self.predecessor(limit);
            let tokens = match before {
                None => FirstTokens::Full,
                Some(before) if before.revision == limit.revision => return None,
                Some(_) if limit.is_exact => FirstTokens::Moved,
                Some(_) => FirstTokens::Copied,
            };
            // A limit that the host had before it booted is not new.
            let is_known = self.policy().is_none() && host.saved_floors().contains_key(&limit.id);
            let share = match self.is_alone {
                true => (!is_known).then(|| (limit.budget_for(1), FIRST_LEASE_ALONE)),
                false => (proposed.get(&limit.id).copied())
                    .zip(proposal.map(|proposal| proposal.lease))
                    .filter(|_| !limit.is_exact),
            };
            let share = share.map(|(amount, lease)| Grant {
                limit: limit.id,
                amount,
                floor: Amount::ZERO,
                expires: now + lease,
            });
            let kept = kept.get(&limit.id).filter(|_| limit.is_kept());
            let grant = match limit.is_leased() {
                false => Grant::floor(limit.id, limit.budget),
                true => (before.and_then(|before| self.rest_of_lease(before, limit, host, now)))
                    .or(share)
                    .or(kept.map(|share| Grant::floor(limit.id, *share)))?,
            };
            Some(FirstGrant { grant, tokens })
        };
        aggregate(&next.policy).filter_map(first_grant).collect()
    }

    fn rest_of_lease(
        &self,
        before: &Limit,
        after: &Limit,
        host: &impl Host,
        now: Nanos,
    ) -> Option<Grant> {
        let left = rescale_lease(&Self::held_of(before, host), before, after, now, self.rules)?;
        let floor = left.floor.min(self.reserved_floor(after, host));
        Some(Grant { floor, ..left })
    }
}

/// Returns the limits that have one bucket with a budget.
fn aggregate(policy: &Policy) -> impl Iterator<Item = &Limit> {
    let limits = policy.limits.iter();
    limits.filter(|limit| limit.per.is_none() && !limit.is_block())
}
