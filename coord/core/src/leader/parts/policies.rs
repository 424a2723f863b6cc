//! The policies of a term, and the number of members that fit them.

use weir_model::{Generation, Limit, Nanos, Policy, PolicyVersion, policy::Promise};

use crate::{
    record::PolicyRecord,
    rules::{Mutation, Rules},
};

/// The policies of a term.
#[derive(Clone, Debug, Hash)]
pub(crate) struct Policies {
    /// The version of the active policy.
    pub(crate) version: PolicyVersion,
    /// The active policy, with the default bursts for the present members.
    pub(crate) active: Policy,
    /// The number of members for which those bursts were made.
    pub(crate) sized_for: usize,
    /// See [`Propose::replaced`](weir_model::message::Propose::replaced).
    pub(crate) replaced: Option<PolicyVersion>,
    /// The first proposal under the active policy.
    pub(crate) since: Generation,
    /// The latest policy that an earlier leader is known to have activated.
    pub(crate) adopted: PolicyVersion,
    pub(crate) next: Option<NextPolicy>,
    /// An activated policy that is not yet recorded in ZooKeeper.
    pub(crate) unrecorded: Option<PolicyVersion>,
    pub(crate) capacity: MemberCapacity,
    /// True while the limits of earlier policies wait for their removal.
    pub(crate) has_many_former: bool,
}

impl Policies {
    /// Returns the state of a term that starts with the policy `active`. ZooKeeper has `recorded`.
    pub(crate) fn new(
        active: (PolicyVersion, Policy),
        recorded: PolicyRecord,
        rules: Rules,
    ) -> Self {
        let (version, policy) = active;
        let capacity = MemberCapacity::new(recorded, (version, &policy));
        Self {
            version,
            active: with_excess(policy, rules),
            sized_for: 0,
            replaced: None,
            since: Generation(1),
            adopted: recorded.version,
            next: None,
            unrecorded: (recorded.version < version).then_some(version),
            capacity,
            has_many_former: false,
        }
    }

    /// Makes the default bursts fit this number of members. Returns true if any has changed.
    pub(crate) fn size_bursts(&mut self, members: usize) -> bool {
        self.sized_for = members;
        let members = u32::try_from(members).unwrap_or(u32::MAX);
        let limits = &self.active.limits;
        let has_changed = (limits.iter()).any(|limit| limit.budget_for(members) != limit.budget);
        if has_changed {
            let sized = limits.iter().map(|limit| Limit {
                budget: limit.budget_for(members),
                ..limit.clone()
            });
            self.active.limits = sized.collect();
        }
        has_changed
    }
}

/// Returns the policy that the leader divides: the same one, unless a rule is broken.
pub(crate) fn with_excess(policy: Policy, rules: Rules) -> Policy {
    if rules.breaks(Mutation::LentTwice) {
        lend_twice(policy)
    } else {
        policy
    }
}

/// The next policy.
#[derive(Clone, Debug, Hash)]
pub(crate) struct NextPolicy {
    pub(crate) version: PolicyVersion,
    pub(crate) policy: Policy,
    /// The time since which a majority of voters has prepared it.
    pub(crate) since: Option<Nanos>,
}

/// The number of members for which there is room under all policies that members may use. Each
/// member's unleased share of a strict key is one part of `max_members`.
#[derive(Clone, Copy, Debug, Hash)]
pub(crate) struct MemberCapacity {
    /// The number in the policy of this leader.
    current: u32,
    /// The smallest number in earlier policies, as long as a member may use them.
    before: u32,
    /// The latest record from ZooKeeper.
    recorded: PolicyRecord,
    /// The time of the latest request to record this policy.
    pub(crate) asked: Option<Nanos>,
}

impl MemberCapacity {
    /// Returns the initial state for a leader that starts with this policy.
    pub(crate) fn new(recorded: PolicyRecord, (version, policy): (PolicyVersion, &Policy)) -> Self {
        let is_followed = recorded.version < version && recorded.version > PolicyVersion(0);
        // If the record has no number, the room in an older policy is unknown.
        let current = max_members_with_keys(policy);
        let has_predecessor = recorded.version > PolicyVersion(1) && current < u32::MAX;
        let unknown = if is_followed || has_predecessor {
            0
        } else {
            u32::MAX
        };
        Self {
            current,
            before: recorded.places.unwrap_or(unknown),
            recorded,
            asked: None,
        }
    }

    /// Stores the record from ZooKeeper.
    pub(crate) fn set_recorded(&mut self, record: PolicyRecord) {
        if record.version >= self.recorded.version {
            self.recorded = record;
        }
    }

    /// Returns true if the record in ZooKeeper has a smaller number than this policy.
    pub(crate) fn is_more_than_recorded(&self, version: PolicyVersion) -> bool {
        let recorded = self.recorded.places;
        self.recorded.version == version && recorded.is_none_or(|recorded| recorded < self.current)
    }

    /// Returns the number that fits all policies that a member may use.
    pub(crate) fn max_members(&self, is_pending: bool) -> u32 {
        if is_pending {
            self.current.min(self.before)
        } else {
            self.current
        }
    }

    /// Follows a change of the policy. An earlier one may still be pending.
    pub(crate) fn follow(&mut self, policy: &Policy, is_pending: bool) {
        self.before = self.max_members(is_pending);
        self.current = max_members_with_keys(policy);
        self.asked = None;
    }
}

/// Doubles the excess: a deliberately broken rule.
fn lend_twice(policy: Policy) -> Policy {
    let lend = |mut limit: Limit| {
        let lent = limit.elastic_burst().0;
        limit.budget.burst.0 += lent;
        limit
    };
    Policy {
        limits: policy.limits.into_iter().map(lend).collect(),
        ..policy
    }
}

/// Returns `max_members` of a policy with merged keys: strict keys have an unleased share on each
/// member, and hot elastic keys have a floor on each member. Without such keys the number is
/// unlimited.
fn max_members_with_keys(policy: &Policy) -> u32 {
    let has_shares = |limit: &Limit| limit.per.is_some() && limit.promise != Promise::Local;
    if policy.limits.iter().any(has_shares) {
        policy.fleet.max_members
    } else {
        u32::MAX
    }
}
