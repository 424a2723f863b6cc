//! The planner: it computes the next share of each node, for changed limits only.
//!
//! The plan of a limit depends on the participants, their demands and usual rates, the limit's
//! page in the ledger, its turns, and the policy. While none of these changes, the plan equals the latest
//! proposal and is not computed again.

use alloc::{borrow::Cow, vec::Vec};

use weir_model::{Amount, Limit, LimitId, Nanos, NodeId, Policy};

use super::{
    demands::Demands,
    hot_keys::HotKeys,
    roster::AdmissionStage,
    state::{Leader, coordinated},
};
use crate::{
    allocation::{AllocationInput, step, targets},
    ledger::{Change, Entry, Holding, LimitSlot, NodeSlot},
    rules::Mutation,
    slots::Cached,
};

/// Maximum number of (member, limit) pairs that are planned in a tick, which bounds its work. A larger
/// fleet follows its traffic over several ticks (ADR 19). Changes of the policy or the membership
/// are applied at once, whatever the cost.
const MAX_PLANNED_PAIRS: usize = 1 << 18;

/// The planner's tables. All are derived from the rest of the leader's state, or from the latest reports.
#[derive(Clone, Debug, Default, Hash)]
pub(crate) struct Planner {
    /// The limits that are leased to the fleet, ordered by slot.
    pub(crate) leased_limits: Cached<Vec<LeasedLimit>>,
    pub(crate) demands: Cached<Demands>,
    /// The usual rates, for the limits that prefer known sources.
    pub(crate) usual_rates: Cached<Demands>,
    pub(crate) cache: Cached<PlanCache>,
    /// The number of different row sets created for members.
    pub(crate) rows_made: Cached<u64>,
    pub(crate) planned_at: Nanos,
}

/// A leased limit or a hot key.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LeasedLimit {
    pub(crate) slot: LimitSlot,
    pub(crate) id: LimitId,
    pub(crate) kind: Kind,
    /// Its index among the rows of a proposal; `None` for a demoted key, which has no row.
    pub(crate) row: Option<usize>,
}

/// The kind of a leased limit.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Kind {
    /// A limit of the policy, with its index there.
    Named(usize),
    /// A hot key.
    Hot,
    /// A demoted key, of which all grants are withdrawn.
    Retired,
}

impl LeasedLimit {
    /// Returns the limit of the policy; `None` for a hot or demoted key.
    pub(crate) fn named<'a>(&self, policy: &'a Policy) -> Option<&'a Limit> {
        match self.kind {
            Kind::Named(number) => Some(&policy.limits[number]),
            Kind::Hot | Kind::Retired => None,
        }
    }

    /// Returns the limit to divide; `None` for a demoted key.
    pub(crate) fn limit<'a>(&self, policy: &'a Policy, hot: &'a HotKeys) -> Option<&'a Limit> {
        match self.kind {
            Kind::Hot => hot.limit(self.id),
            Kind::Named(_) | Kind::Retired => self.named(policy),
        }
    }
}

/// A participating member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Participant {
    pub(crate) node: NodeId,
    pub(crate) slot: NodeSlot,
    pub(crate) weight: u32,
    pub(crate) role: Role,
    /// True if the roster reserves all floors of the policy for it.
    pub(crate) has_floors: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Role {
    Shares,
    /// It keeps its floors only.
    Idles,
    /// It keeps nothing.
    Leaves,
}

/// The cached state of the latest plan.
#[derive(Clone, Debug)]
pub(crate) struct PlanCache {
    pub(crate) participants: Vec<Participant>,
    /// The index in [`Leader::leased_limits`], by slot of the limit.
    pub(crate) indexes: Vec<Option<usize>>,
    /// True if every limit has to be planned again because of a change that neither the seats nor
    /// the ledger show, such as a change of membership, which also concerns members that do not
    /// participate.
    pub(crate) is_outdated: bool,
    /// The place at which the next partial plan starts.
    pub(crate) next: usize,
    pub(crate) max_pairs: usize,
    /// An empty buffer for planned changes; in a large fleet it takes megabytes.
    pub(crate) spare: Vec<PlannedChange>,
}

impl Default for PlanCache {
    fn default() -> Self {
        Self {
            participants: Vec::new(),
            indexes: Vec::new(),
            is_outdated: false,
            next: 0,
            max_pairs: MAX_PLANNED_PAIRS,
            spare: Vec::new(),
        }
    }
}

impl PlanCache {
    /// Returns the places to plan now, in order, with at most this many pairs. The next plans start with the
    /// others.
    pub(crate) fn select_due(
        &mut self,
        mut due: Vec<usize>,
        members: usize,
        max_pairs: usize,
    ) -> Vec<usize> {
        let most = (max_pairs / members.max(1)).max(1);
        if due.len() > most {
            let begin = due.partition_point(|index| *index < self.next);
            due.rotate_left(begin);
            due.truncate(most);
            self.next = due.last().map_or(0, |index| index + 1);
            due.sort_unstable();
        }
        due
    }

    /// Returns the index of a limit among the leased limits.
    pub(crate) fn index_of(&self, limit: LimitSlot) -> Option<usize> {
        self.indexes.get(limit.index()).copied().flatten()
    }
}

/// The planned changes for each node.
pub(crate) struct Plan {
    /// The participating nodes, ordered by identity.
    pub(crate) parts: Vec<Part>,
    /// Ordered by slot of the limit.
    pub(crate) changes: Vec<PlannedChange>,
}

pub(crate) struct Part {
    pub(crate) node: NodeId,
    pub(crate) slot: NodeSlot,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct PlannedChange {
    /// The index in [`Plan::parts`].
    pub(crate) part: usize,
    pub(crate) change: Change,
}

impl Plan {
    pub(crate) fn has_changes(&self) -> bool {
        !self.changes.is_empty()
    }

    pub(crate) fn has(&self, node: NodeId) -> bool {
        let parts = &self.parts;
        parts.binary_search_by_key(&node, |part| part.node).is_ok()
    }
}

impl Leader {
    /// Finds the limits of a new policy in the ledger.
    pub(super) fn index_policy(&mut self) {
        self.index_leased_limits();
        self.planner.cache.is_outdated = true;
        for member in self.roster.members.values_mut() {
            let policy = &self.policies.active;
            member
                .other_counts
                .retain(|limit, _| policy.limit(*limit).is_some());
            *member.has_floors = None;
            *member.needs_review = true;
        }
    }

    /// Finds a changed set of limits or hot keys in the ledger.
    pub(super) fn index_leased_limits(&mut self) {
        let before = core::mem::take(&mut *self.planner.leased_limits);
        let named = self.policies.active.limits.iter().enumerate();
        let named = named.filter(|(_, limit)| limit.is_leased());
        let named = named.map(|(number, limit)| (limit.id, Kind::Named(number)));
        let hot = self.hot.ids().map(|id| (id, Kind::Hot));
        let with_rows = named.chain(hot).zip((0..).map(Some));
        let retired = self.hot.retired().map(|id| ((id, Kind::Retired), None));
        let mut leased_limits: Vec<LeasedLimit> = with_rows
            .chain(retired)
            .filter_map(|((id, kind), row)| {
                let slot = self.ledger.limit_slot(id)?;
                Some(LeasedLimit {
                    slot,
                    id,
                    kind,
                    row,
                })
            })
            .collect();
        leased_limits.sort_unstable_by_key(|leased| leased.slot);
        let end = leased_limits
            .last()
            .map_or(0, |leased| leased.slot.index() + 1);
        let plan_cache = &mut *self.planner.cache;
        plan_cache.indexes = alloc::vec![None; end];
        for (index, leased) in leased_limits.iter().enumerate() {
            plan_cache.indexes[leased.slot.index()] = Some(index);
        }
        for leased in before {
            let now = plan_cache
                .index_of(leased.slot)
                .map(|index| leased_limits[index].id);
            if now != Some(leased.id) {
                self.planner.demands.forget_limit(leased.slot);
                self.planner.usual_rates.forget_limit(leased.slot);
                for member in self.roster.members.values_mut() {
                    member.forget_count(leased.slot);
                }
            }
        }
        *self.planner.leased_limits = leased_limits;
        for member in self.roster.members.values_mut() {
            *member.rows = None;
        }
    }

    pub(super) fn plan(&mut self, now: Nanos) -> Plan {
        let participants = self.participants(now);
        self.planner.demands.settle();
        self.planner.usual_rates.settle();
        self.take_turns(&participants, now);
        // A joining node changes the amounts and the reserved floors of the others.
        let is_joining = !self.roster.admissions.is_empty();
        let is_outdated = self.planner.cache.is_outdated
            || is_joining
            || self.planner.cache.participants != participants;
        let part = |participant: &Participant| Part {
            node: participant.node,
            slot: participant.slot,
        };
        let mut plan = Plan {
            parts: participants.iter().map(part).collect(),
            changes: core::mem::take(&mut self.planner.cache.spare),
        };
        let all = 0..self.planner.leased_limits.len();
        let due: Vec<usize> = if is_outdated {
            all.collect()
        } else {
            let due = all.filter(|index| self.is_due(self.planner.leased_limits[*index]));
            let due = due.collect();
            let max_pairs = self.max_planned_pairs();
            let plan_cache = &mut *self.planner.cache;
            plan_cache.select_due(due, participants.len(), max_pairs)
        };
        for index in due {
            let leased = self.planner.leased_limits[index];
            self.ledger.take_limit_flag(leased.slot);
            self.planner.demands.take_changed(leased.slot);
            self.planner.usual_rates.take_changed(leased.slot);
            match leased.limit(&self.policies.active, &self.hot) {
                Some(limit) => self.plan_limit(leased, limit, &participants, &mut plan),
                None if self.hot.is_complete(now) => {
                    self.plan_nothing(leased, &participants, &mut plan)
                }
                None => {}
            }
        }
        self.planner.cache.participants = participants;
        self.planner.cache.is_outdated = is_joining;
        plan
    }

    /// Returns true if any input of the limit's plan has changed.
    fn is_due(&self, leased: LeasedLimit) -> bool {
        self.planner.demands.has_changed(leased.slot)
            || self.planner.usual_rates.has_changed(leased.slot)
            || self.ledger.has_limit_flag(leased.slot)
    }

    /// Returns true if a tick has no time to plan all limits.
    pub(super) fn is_planned_in_parts(&self) -> bool {
        self.planner
            .leased_limits
            .len()
            .saturating_mul(self.roster.members.len())
            > self.planner.cache.max_pairs
    }

    /// Returns the maximum number of pairs in one plan, which grows with the period.
    fn max_planned_pairs(&self) -> usize {
        let ticks = usize::try_from(self.period.ticks).unwrap_or(usize::MAX);
        self.planner.cache.max_pairs.saturating_mul(ticks)
    }

    pub(super) fn participants(&mut self, now: Nanos) -> Vec<Participant> {
        let policy = &self.policies.active;
        for member in self.roster.members.values_mut() {
            if member.has_floors.is_none() {
                let mut shared = coordinated(policy);
                let has_floors = shared.all(|limit| limit.floor.fits(member.floor(limit)));
                *member.has_floors = Some(has_floors);
            }
        }
        self.participating(now)
            .map(|(node, member)| Participant {
                node,
                slot: member.slot,
                weight: member.record.weight,
                role: if self.roster.gets_nothing(node) {
                    Role::Leaves
                } else if self.roster.gets_no_share(node) {
                    Role::Idles
                } else {
                    Role::Shares
                },
                has_floors: *member.has_floors == Some(true)
                    && !self.roster.admissions.contains_key(&node)
                    || self.rules.breaks(Mutation::FloorBeforeRoster),
            })
            .collect()
    }

    /// Adds the changes of one limit to the plan.
    fn plan_limit(
        &self,
        leased: LeasedLimit,
        limit: &Limit,
        participants: &[Participant],
        plan: &mut Plan,
    ) {
        let is_hot = matches!(leased.kind, Kind::Hot);
        let shares = |participant: &&Participant| participant.role == Role::Shares;
        let mut holdings = Cow::Borrowed(self.ledger.holdings(leased.slot));
        let mut totals = self.ledger.totals(leased.slot);
        if is_hot {
            totals = self.with_floors(leased.slot, limit, totals);
            assume_floors(limit, participants, holdings.to_mut());
        }
        let demands = self.planner.demands.of_limit(leased.slot);
        let usual_rates = self.planner.usual_rates.of_limit(leased.slot);
        let ignores_usual = self.rules.breaks(Mutation::IgnoredUsual);
        let turns = self.turns.get(&leased.id);
        let inputs = participants.iter().filter(shares).map(|participant| {
            let holding = holdings.get(participant.slot.index());
            AllocationInput {
                weight: participant.weight,
                demand: demands
                    .of(participant.slot)
                    .or_else(|| self.hot.wanted(participant.node, leased.id))
                    .unwrap_or(limit.floor.rate),
                usual: usual_rates
                    .of(participant.slot)
                    .filter(|_| !ignores_usual)
                    .unwrap_or_default(),
                reserved: self.reserved_for(participant, limit, is_hot),
                has_turn: turns.is_none_or(|turns| turns.has_place(participant.node)),
                holding: holding.unwrap_or(&Holding::NOTHING),
            }
        });
        let inputs: Vec<AllocationInput<'_>> = inputs.collect();
        let budget = if is_hot {
            self.hot.open_budget(limit, &inputs)
        } else {
            (self.open_budget(limit)).saturating_sub(self.room_for_former_floors(limit, &inputs))
        };
        if limit.is_kept() && totals.is_over_budget && !is_hot {
            totals.total = self
                .total_after_absent_leases(limit, &inputs)
                .min(totals.total);
        }
        let mut targets = targets(limit, budget, &inputs, totals);
        let reported = participants.iter().filter(shares).map(|participant| {
            let count = self.roster.count(participant.node, leased.slot);
            count.map_or(Amount::ZERO, |count| count.held.amount)
        });
        self.stop_growth(limit, &inputs, reported, &mut targets);
        let mut entries = inputs.iter().zip(step(limit, &inputs, &targets, totals));
        for (part, participant) in participants.iter().enumerate() {
            let (latest, entry) = if participant.role == Role::Shares {
                let (input, entry) = entries.next().expect("one entry for each input");
                (input.holding.latest, entry)
            } else {
                let entry = if participant.role == Role::Leaves {
                    Entry::default()
                } else {
                    Entry::floor(
                        limit
                            .floor
                            .min(self.reserved_for(participant, limit, is_hot)),
                    )
                };
                (
                    self.ledger.holding(participant.slot, leased.slot).latest,
                    entry,
                )
            };
            if entry != latest {
                let limit = leased.slot;
                let change = Change { limit, entry };
                plan.changes.push(PlannedChange { part, change });
            }
        }
    }

    /// Returns the sum of the envelopes once the leases of absent hosts have ended.
    ///
    /// A limit with `keep` that is above a lowered budget, or has lost its loans, waits for those leases instead of
    /// taking their amounts from the present hosts. No share grows meanwhile, and the absent hosts would keep theirs anyway.
    fn total_after_absent_leases(&self, limit: &Limit, inputs: &[AllocationInput<'_>]) -> Amount {
        let holdings = inputs.iter().map(|input| input.holding);
        let above_floors = holdings.map(|holding| holding.envelope.saturating_sub(holding.floor));
        let lasting = [self.ledger.total_floors(limit.id), self.lent(limit.id)];
        above_floors.chain(lasting).sum()
    }

    /// Adds the withdrawal of all grants of a demoted key to the plan.
    fn plan_nothing(&self, leased: LeasedLimit, participants: &[Participant], plan: &mut Plan) {
        for (part, participant) in participants.iter().enumerate() {
            if self.ledger.holding(participant.slot, leased.slot).latest != Entry::default() {
                let change = Change {
                    limit: leased.slot,
                    entry: Entry::default(),
                };
                plan.changes.push(PlannedChange { part, change });
            }
        }
    }

    /// Returns the floor that the roster reserves, up to the floor in the policy. Floors of hot
    /// keys are not in the roster; their budget has room for those of all members.
    fn reserved_for(&self, participant: &Participant, limit: &Limit, is_hot: bool) -> Amount {
        if participant.has_floors || is_hot {
            return limit.floor;
        }
        let member = self.roster.members.get(&participant.node);
        member.map_or(limit.floor, |member| {
            self.reserved_floor(participant.node, member, limit)
        })
    }

    /// Returns the budget with the loans of other regions, without the part held back for debts, and without the
    /// room for loans and for the floors of waiting nodes.
    fn open_budget(&self, limit: &Limit) -> Amount {
        let held_back = self.debts.held_back(limit.id);
        let budget = limit.budget.saturating_add(self.borrowed_of(limit));
        let budget = budget.saturating_sub(self.room_for_loans(limit.id));
        let budget = budget.saturating_sub(Amount {
            rate: held_back,
            ..Amount::ZERO
        });
        let waiting = self
            .roster
            .admissions
            .iter()
            .filter(|(_, admission)| admission.stage == AdmissionStage::Waiting);
        waiting.fold(budget, |budget, (node, admission)| {
            let held = self.ledger.envelope(*node, limit.id);
            budget.saturating_sub(admission.record.floor(limit).saturating_sub(held))
        })
    }
}

/// Raises each envelope to the floor of a hot key, since every member may hold that floor.
fn assume_floors(limit: &Limit, participants: &[Participant], holdings: &mut Vec<Holding>) {
    let end = participants
        .iter()
        .map(|participant| participant.slot.index() + 1)
        .max();
    holdings.resize(holdings.len().max(end.unwrap_or(0)), Holding::NOTHING);
    for holding in holdings {
        holding.envelope = holding.envelope.max(limit.floor);
    }
}

#[cfg(test)]
pub(super) mod tests;
