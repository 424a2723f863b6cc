//! Rule 12, *policy*, and rule 11, *cut*: the activation of a new policy.
//!
//! 1. Every node compiles the document and loads it beside the active one. Its reports name the
//!    prepared version.
//! 2. Once all participating members have prepared it, or a majority of voters for a while, the
//!    next proposal uses it. A node that has prepared it activates it then. Any other node
//!    continues with its grants and falls back to its floors when they end.
//! 3. Once that proposal or a later one is committed, a majority of voters has the version in the
//!    register. The leader writes `policy/current` under the check of `term`, and repeats the write
//!    until it is confirmed.
//!
//! If a leader fails before the last step, the version stays in the register. Its successor adopts
//! it, and does not propose under an older policy. Without that, nodes return to a budget that was
//! lowered, although the lower one was already guaranteed.
//!
//! A limit whose units have changed gets a new bucket on every node, with the
//! [converted](crate::carry) rest of the node's lease, which is less than the amount in the ledger.
//! The first commit under a policy fills the buckets of its new limits. Its shares add up to at most
//! the budget, so the fleet gets one burst. A later commit could fill a share that another node has spent.
//!
//! A lowered limit is proposed at once. Amounts above it that nodes still hold, in particular
//! floors, stay in the ledger until the nodes acknowledge less. The limit is *pending* while the
//! sum in the ledger is too large, or while any member has not acknowledged a proposal under this
//! policy. Without that, the new budget is guaranteed while a disconnected node still spends a
//! floor of the old one.
//!
//! The unleased share of strict keys is a part of the budget that depends on `max_members`, and it
//! is not in the ledger. So a policy with a smaller `max_members` than there are members is not
//! activated before enough of them have left. While a member may still use an older policy with a
//! smaller `max_members`, no node is admitted beyond that number. `policy/current` contains the
//! number for the next leader, and a larger one once no member uses an older policy. Until the
//! record names the new version, it has the number of the previous policy, and a leader keeps to
//! that number until all members have acknowledged a proposal under the new one.
//!
//! A leader reads `policy/current` after it has written `term`. If the version is newer than its
//! own, it waits for the document, as if a register had named it. If the version is older, it
//! writes the record again.

use weir_model::{
    Generation, Limit, LimitId, Nanos, NodeId, Policy, PolicyVersion, policy::Promise,
};

use super::{
    roster::AdmissionStage,
    state::{Command, Leader, coordinated},
};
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

impl Leader {
    /// Stores a policy that is activated as soon as nodes have prepared it. Only the newest one
    /// counts.
    pub(super) fn prepare_policy(&mut self, version: PolicyVersion, policy: Policy, now: Nanos) {
        let is_news = self
            .policies
            .next
            .as_ref()
            .is_none_or(|known| known.version < version);
        if version > self.policies.version && is_news {
            self.policies.next = Some(NextPolicy {
                version,
                policy,
                since: None,
            });
            self.activate(now);
        }
    }

    /// Handles the active policy in ZooKeeper. An older one means that the record is not yet
    /// updated.
    pub(super) fn policy_in_force(&mut self, version: PolicyVersion, policy: Policy) {
        if self
            .policies
            .unrecorded
            .is_some_and(|activation| activation <= version)
        {
            self.policies.unrecorded = None;
        }
        if version > self.policies.version {
            self.set_policy(version, policy);
        }
    }

    /// Activates the prepared policy if it is time, and requests the record in ZooKeeper for a
    /// committed one.
    pub(super) fn activate(&mut self, now: Nanos) {
        self.ask_for_activation(now);
        if self.campaign.is_some() {
            return;
        }
        let (is_wanted, is_ready) = match &self.policies.next {
            // The previous leader has already activated it.
            Some(prepared) if self.lacks_active_policy() => {
                (prepared.version >= self.policies.adopted, true)
            }
            Some(prepared) => (self.voters_have(prepared.version), false),
            None => return,
        };
        let all_have_it = self.all_have_prepared(now);
        let patience = self.timing.step_down_timeout();
        let fits_next_policy = self.fits_next_policy();
        let Some(prepared) = &mut self.policies.next else {
            return;
        };
        if !is_wanted {
            prepared.since = None;
            return;
        }
        let since = *prepared.since.get_or_insert(now);
        let has_begun = is_ready && prepared.version == self.policies.adopted;
        if !fits_next_policy && !has_begun {
            return;
        }
        if (is_ready || all_have_it || now - since >= patience)
            && let Some(prepared) = self.policies.next.take()
        {
            let is_first = !is_ready && !self.is_enforced_anywhere(prepared.version);
            let replaced = is_first.then_some(self.policies.version);
            self.policies.unrecorded = Some(prepared.version);
            self.set_policy(prepared.version, prepared.policy);
            self.policies.replaced = replaced;
        }
    }

    /// Returns true if a member reports that it enforces a policy.
    fn is_enforced_anywhere(&self, version: PolicyVersion) -> bool {
        let members = self.roster.members.values();
        let mut reports = members.filter_map(|member| member.last_report);
        reports.any(|last| last.policy == version)
    }

    /// Makes the default bursts fit the number of members.
    pub(super) fn follow_members(&mut self) {
        let members = self.roster.members.len();
        if self.policies.sized_for != members && self.policies.size_bursts(members) {
            for limit in coordinated(&self.policies.active) {
                self.ledger.begin_limit(limit.id, limit.scale, limit.budget);
            }
        }
    }

    /// Converts the demands to the units of the next policy, so that its first plan follows the traffic.
    fn convert_demands(&mut self, next: &Policy) {
        for limit in coordinated(next) {
            let known = self
                .ledger
                .limit_slot(limit.id)
                .zip(self.ledger.scale(limit.id));
            let Some((slot, scale)) = known.filter(|(_, scale)| *scale != limit.scale) else {
                continue;
            };
            self.planner.demands.rescale(slot, scale, limit.scale);
            self.planner.usual_rates.rescale(slot, scale, limit.scale);
            for member in self.roster.members.values_mut() {
                member.count_mut(slot).meter.rescale(scale, limit.scale);
            }
        }
    }

    /// Returns true if all members and joining nodes fit the next policy.
    fn fits_next_policy(&self) -> bool {
        let prepared = self.policies.next.as_ref();
        prepared.is_none_or(|prepared| {
            self.roster.count_with_candidates() <= max_members_of(&prepared.policy)
        })
    }

    /// Returns the maximum number of members: as many as fit all policies that a member may use.
    pub(super) fn max_members(&self) -> usize {
        let now = max_members_of(&self.policies.active);
        let is_forgetful = self.rules.breaks(Mutation::PlacesForgotten);
        // The last member stays although it is powered off, and must not keep its successors out.
        let has_power = |node| !self.roster.members[&node].record.is_powered_off;
        let is_pending = self.pending().any(has_power) && !is_forgetful;
        let keyed =
            usize::try_from(self.policies.capacity.max_members(is_pending)).unwrap_or(usize::MAX);
        now.min(keyed)
    }

    fn voters_have(&self, version: PolicyVersion) -> bool {
        self.voters.is_empty()
            || self.voters.has_majority(|voter| {
                let last = self
                    .roster
                    .members
                    .get(&voter)
                    .and_then(|member| member.last_report);
                last.is_some_and(|last| last.has(version))
            })
    }

    fn all_have_prepared(&self, now: Nanos) -> bool {
        let Some(prepared) = &self.policies.next else {
            return false;
        };
        let has_it = |last: super::member::LastReport| last.has(prepared.version);
        self.participating(now)
            .all(|(_, member)| member.last_report.is_some_and(has_it))
    }

    /// Requests the record of the active policy in ZooKeeper, once it is committed.
    fn ask_for_activation(&mut self, now: Nanos) {
        if self.proposals.committed < self.policies.since
            || self.proposals.committed == Generation(0)
        {
            return;
        }
        let is_news = self.policies.unrecorded.is_some();
        let patience = self.timing.proposal_timeout();
        let is_asked = self
            .policies
            .capacity
            .asked
            .is_some_and(|asked| now - asked < patience);
        if is_asked
            || !(is_news
                || self
                    .policies
                    .capacity
                    .is_more_than_recorded(self.policies.version))
        {
            return;
        }
        let is_pending = self.pending().next().is_some();
        if is_news || !is_pending {
            let max_members = self.policies.capacity.max_members(is_pending);
            let command = Command::Activate(self.policies.version, max_members);
            self.policies.capacity.asked = Some(now);
            self.commands.push_back(command);
        }
    }

    pub(super) fn set_policy(&mut self, version: PolicyVersion, policy: Policy) {
        let is_pending = self.pending().next().is_some();
        self.policies.capacity.follow(&policy, is_pending);
        self.policies.version = version;
        self.convert_demands(&policy);
        self.policies.active = with_excess(policy, self.rules);
        self.policies.size_bursts(self.roster.members.len());
        self.policies.replaced = None;
        self.policies.since = self.proposals.latest.next();
        if self
            .policies
            .next
            .as_ref()
            .is_some_and(|prepared| prepared.version <= version)
        {
            self.policies.next = None;
        }
        // On each node, a limit with changed units has only the rest of its lease.
        self.proposals.renewal_forced = true;
        if self.ledger.set_limits(coordinated(&self.policies.active)) {
            self.voters.drop_bases(self.proposals.latest);
        }
        self.count_former_limits();
        self.apply_policy_to_hot_keys();
        self.debts.follow(coordinated(&self.policies.active));
        if self.rules.breaks(Mutation::CutUnacknowledged) {
            self.ledger.lower_floors(coordinated(&self.policies.active));
        }
        if self.roster.count_with_candidates() > self.max_members() {
            // Waiting nodes were accepted under another policy's `max_members`; they ask again.
            let members = &self.roster.members;
            self.roster.admissions.retain(|node, admission| {
                members.contains_key(node) || admission.stage != AdmissionStage::Waiting
            });
        }
        self.index_policy();
    }

    /// Returns true if this leader lacks the policy of the previous leader. Nodes enforce that
    /// policy, but its floors are unknown here.
    pub fn lacks_active_policy(&self) -> bool {
        self.policies.version < self.policies.adopted
            && !self.rules.breaks(Mutation::PolicyForgotten)
    }

    /// Returns the members that may still use another policy (rule 11, *cut*). The budgets of this
    /// policy are guaranteed once there are no such members and [`Leader::over_budget`] is empty.
    pub fn pending(&self) -> impl Iterator<Item = NodeId> {
        self.roster.members.iter().filter_map(|(node, member)| {
            let has_taken_it = member
                .acknowledged
                .is_some_and(|(generation, _)| generation >= self.policies.since);
            (!has_taken_it).then_some(*node)
        })
    }

    /// Returns true if the budget of a limit is guaranteed: it is
    /// [acknowledged](Self::is_acknowledged), and ZooKeeper has recorded the policy as active.
    ///
    /// The record is needed because voters may lose the policy. If a majority of them restarts and
    /// then abstains for W, the leases in the lost registers have ended, but a budget does not end.
    pub fn is_promised(&self, limit: LimitId) -> bool {
        self.has_recorded_policy() && self.is_acknowledged(limit)
    }

    /// Returns true once ZooKeeper has named this leader's policy as active. It does not write that again.
    pub(crate) const fn has_recorded_policy(&self) -> bool {
        self.policies.unrecorded.is_none()
    }

    /// Returns true if no node exceeds the budget of a limit, as long as a majority of voters
    /// stores the policy: it is committed, all members use it, and the sum in the ledger fits.
    pub fn is_acknowledged(&self, limit: LimitId) -> bool {
        self.is_policy_acknowledged() && !self.ledger.is_over_budget(limit)
    }

    /// Returns true if the active policy is committed, and all members use it.
    pub(super) fn is_policy_acknowledged(&self) -> bool {
        self.campaign.is_none()
            && self.proposals.committed >= self.policies.since
            && self.pending().next().is_none()
    }
}

/// Returns `max_members` of a policy.
fn max_members_of(policy: &Policy) -> usize {
    usize::try_from(policy.fleet.max_members).unwrap_or(usize::MAX)
}
