//! A host's kernel and disk, with one limit and without keys.

use std::collections::BTreeMap;

use weir_coord_core::{
    follower::Grant,
    host::{FirstGrant, Host, Preparation, SavedFloor},
};
use weir_model::{Amount, HotKey, Limit, LimitId, Nanos, PolicyDocument, Term};

use crate::scope::{LIMIT, Scope, version};

/// See the [module](self).
#[derive(Clone, Debug, Hash)]
pub struct Machine {
    /// Grant in the kernel.
    pub grant: Grant,
    /// Policy that the kernel enforces.
    pub active: PolicyDocument,
    /// End of the membership lease.
    pub membership_end: Nanos,
    floors: BTreeMap<LimitId, SavedFloor>,
}

/// A machine at a time of its clock.
pub struct Running<'m>(pub &'m mut Machine, pub Nanos);

impl Machine {
    /// Returns a machine whose kernel enforces the first policy.
    #[must_use]
    pub fn new(scope: &Scope) -> Self {
        Self {
            grant: Grant::floor(LIMIT, Amount::ZERO),
            active: scope.document(version(0)),
            membership_end: Nanos::NEVER,
            floors: BTreeMap::new(),
        }
    }

    /// Returns the limit under the active policy.
    #[must_use]
    pub fn limit(&self) -> &Limit {
        &self.active.policy.limits[0]
    }
}

impl Host for Running<'_> {
    fn held(&self, _: &Limit) -> Grant {
        self.0.grant
    }

    /// The kernel refuses expired grants.
    fn install(&mut self, grants: &[Grant]) -> Option<Vec<Grant>> {
        let is_alive = |grant: &&Grant| self.1 < grant.expires || grant.amount == grant.floor;
        let installed: Vec<Grant> = grants.iter().filter(is_alive).copied().collect();
        if let Some(last) = installed.last() {
            self.0.grant = *last;
        }
        Some(installed)
    }

    fn hot_keys(&self) -> Vec<HotKey> {
        Vec::new()
    }

    fn set_hot_keys(&mut self, _: &[HotKey]) -> bool {
        true
    }

    fn has_unleased_share(&self) -> bool {
        false
    }

    fn set_unleased_share(&mut self, _: bool, _: Option<&PolicyDocument>) -> bool {
        true
    }

    fn prepare(&mut self, _: &PolicyDocument) -> Preparation {
        Preparation::Done
    }

    /// A limit whose units change gets a new bucket.
    fn activate(&mut self, next: &PolicyDocument, first: &[FirstGrant]) -> bool {
        let revision = self.0.limit().revision;
        self.0.active = next.clone();
        if self.0.limit().revision != revision {
            let first = first.first().map(|first| first.grant);
            self.0.grant = first.unwrap_or(Grant::floor(LIMIT, Amount::ZERO));
        }
        true
    }

    // The model has no tokens.
    fn fill(&mut self, _: &[LimitId]) {}

    fn save_policy(&mut self, _: &PolicyDocument) -> bool {
        true
    }

    fn restore_saved_policy(&mut self) {}

    fn save_term(&mut self, term: Term) -> Term {
        term
    }

    fn reset_term(&mut self, _: Term) {}

    fn save_membership(&mut self, _: bool) {}

    // The model has no limit with `keep`, whose shares lie outside its invariants.
    fn saved_members(&self) -> u32 {
        0
    }

    fn save_members(&mut self, _: u32, _: Option<&PolicyDocument>) {}

    fn saved_membership_end(&self) -> Nanos {
        self.0.membership_end
    }

    fn save_membership_end(&mut self, _: Nanos) {}

    fn enforced_membership_end(&self) -> Nanos {
        self.0.membership_end
    }

    fn enforce_membership_end(&mut self, end: Nanos) -> bool {
        self.0.membership_end = end;
        true
    }

    fn saved_floors(&self) -> &BTreeMap<LimitId, SavedFloor> {
        &self.0.floors
    }

    fn save_floors(&mut self, floors: BTreeMap<LimitId, SavedFloor>) -> bool {
        self.0.floors = floors;
        true
    }

    fn has_given_up(&self) -> bool {
        false
    }

    fn save_given_up(&mut self, _: bool) -> bool {
        true
    }
}
