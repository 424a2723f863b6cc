//! The leader's ledger: an upper bound for the amount of each limit that each node may spend, now
//! or later.
//!
//! # Rule 3, *book*: shrink before grow
//!
//! A node's *envelope* of a limit is an upper bound for the rate and the burst that it may spend,
//! each taken separately. It is
//!
//! - the larger of amount and floor, once the node has acknowledged the amount;
//! - until then, the maximum of all entries proposed since and of the previous envelope;
//! - the floor, once every lease that the node can hold has ended.
//!
//! A proposal may be sent if `Σ envelopes ≤ budget` holds afterwards, *or if it raises no
//! envelope*. Without the second condition, a lowered budget would prevent the proposals that
//! shrink the grants. A node's kernel never spends above its envelope, so `Σ effective ≤ budget`
//! holds at every instant (I1), and with the entitlement clock guarantee 1 follows.
//!
//! Without this rule, budget is given to one node while another still spends it. The fleet then
//! admits both for a round trip, or for a lease if the other node is cut off.

mod account;
mod change_log;
mod limits;
mod loans;
mod page;
mod register;

use alloc::{collections::BTreeMap, vec::Vec};

use weir_model::{
    Amount, Generation, Limit, LimitId, Nanos, NodeId, Scale,
    prefetch::{BATCH_SIZE, fetch},
};

pub use crate::slots::{LimitSlot, NodeSlot};
use crate::{
    record::Register,
    slots::{Cached, Slots},
};
pub use account::Change;
use account::{Account, Batch};
use change_log::ChangeLog;
use page::{ChangeEffect, HoldingDetails, Page};
pub use page::{Entry, Holding};

/// The amounts that every node may hold of every limit.
///
/// Limits and nodes have slots, dense indexes into all tables. A node keeps its slot for the
/// lifetime of the ledger, which is a term; a limit keeps it as long as it has a page.
#[derive(Clone, Debug, Default, Hash)]
pub struct Ledger {
    limits: Slots<LimitId>,
    nodes: Slots<NodeId>,
    /// Indexed by limit.
    pages: Vec<Page>,
    /// Indexed by node.
    accounts: Vec<Account>,
    /// The generation of the next proposal, in whose register the current changes appear.
    next: Generation,
    change_log: Cached<ChangeLog>,
    flags: Cached<ChangeFlags>,
}

/// Flags for changes since the last check.
#[derive(Clone, Debug, Default)]
struct ChangeFlags {
    /// Indexed by limit: an envelope, a latest entry or the budget changed.
    limits: Vec<bool>,
    /// Indexed by node: a reserved floor or a floor that the node may hold changed.
    floors: Vec<bool>,
    /// Indexed by node: a latest entry changed other than by a proposal.
    latest: Vec<bool>,
}

fn set_flag(flags: &mut Vec<bool>, index: usize) {
    if index >= flags.len() {
        flags.resize(index + 1, false);
    }
    flags[index] = true;
}

fn take_flag(flags: &mut [bool], index: usize) -> bool {
    flags.get_mut(index).is_some_and(core::mem::take)
}

/// The totals of a limit.
#[derive(Clone, Copy, Debug)]
pub struct LimitTotals {
    /// The sum of all envelopes.
    pub total: Amount,
    /// The budget that no node may be using; zero while a lowered budget is still being collected.
    pub free: Amount,
    /// True if the envelopes add up to more than the budget.
    pub is_over_budget: bool,
}

impl Ledger {
    /// Returns the slot of a limit; `None` if it is not in the ledger.
    #[must_use]
    pub fn limit_slot(&self, limit: LimitId) -> Option<LimitSlot> {
        self.limits.find(limit).map(LimitSlot)
    }

    /// Returns the slot of a limit, like [`Ledger::limit_slot`], but faster for limits that arrive in
    /// the order of their slots.
    pub(crate) fn limit_slot_after(&self, limit: LimitId, after: &mut u32) -> Option<LimitSlot> {
        self.limits.find_after(limit, after).map(LimitSlot)
    }

    /// Returns the slot of a node; `None` if it is not in the ledger.
    #[must_use]
    pub fn node_slot(&self, node: NodeId) -> Option<NodeSlot> {
        self.nodes.find(node).map(NodeSlot)
    }

    /// Returns the slot of a node, and creates an account if it has none.
    pub fn account(&mut self, node: NodeId) -> NodeSlot {
        let slot = NodeSlot(self.nodes.insert(node));
        if slot.index() >= self.accounts.len() {
            self.accounts
                .resize_with(slot.index() + 1, Account::default);
        }
        slot
    }

    fn page(&mut self, limit: LimitId, scale: Scale) -> LimitSlot {
        if let Some(slot) = self.limit_slot(limit) {
            return slot;
        }
        let slot = LimitSlot(self.limits.insert(limit));
        if slot.index() >= self.pages.len() {
            self.pages.resize_with(slot.index() + 1, Page::default);
        }
        self.pages[slot.index()] = Page::new(scale);
        slot
    }

    fn nodes_of(&self, limit: LimitSlot) -> Vec<NodeSlot> {
        let known = self.pages[limit.index()].known();
        known.map(|(node, _, _)| node).collect()
    }

    /// Returns the limits whose pages have an entry for a node.
    fn limits_of(&self, node: NodeSlot) -> Vec<LimitSlot> {
        (0..)
            .zip(&self.pages)
            .filter(|(_, page)| page.details(node).is_known)
            .map(|(slot, _)| LimitSlot(slot))
            .collect()
    }

    fn change(
        &mut self,
        limit: LimitSlot,
        node: NodeSlot,
        change: impl FnOnce(&mut HoldingDetails, &mut Entry),
    ) -> ChangeEffect {
        let account = &self.accounts[node.index()];
        let page = &mut self.pages[limit.index()];
        let changed = page.change(node, self.next, || account.most(limit), change);
        if changed.is_first_change {
            self.change_log.add(self.next, node, limit);
        }
        if changed.bound || changed.latest {
            set_flag(&mut self.flags.limits, limit.index());
        }
        changed
    }

    /// Changes an entry like [`Ledger::change`], for causes other than proposals and
    /// acknowledgements.
    fn revise(
        &mut self,
        limit: LimitSlot,
        node: NodeSlot,
        change: impl FnOnce(&mut HoldingDetails, &mut Entry),
    ) {
        self.change(limit, node, change);
        set_flag(&mut self.flags.floors, node.index());
        set_flag(&mut self.flags.latest, node.index());
    }

    /// Ends proposal `generation`. Later changes appear in the register of the next one.
    pub fn close(&mut self, generation: Generation) {
        self.next = generation.next();
    }

    /// Adopts the record of an older leader. All of its leases end by `leases_end`.
    pub fn adopt(&mut self, record: &Register, leases_end: Nanos) {
        for node in &record.nodes {
            let slot = self.account(node.node);
            for held in &node.limits {
                let limit = self.page(held.limit, held.scale);
                let entry = Entry {
                    amount: held.amount,
                    floor: held.floor,
                };
                let entry = entry.rescaled(held.scale, self.pages[limit.index()].scale);
                self.revise(limit, slot, |details, _| {
                    details.settled = details.settled.max(entry);
                });
            }
            self.extend_lease(slot, leases_end);
        }
    }

    /// Records a floor that the roster reserves for a node, or that is about to be written there.
    /// The limit gets a page if it has none.
    pub fn reserve(&mut self, node: NodeId, limit: LimitId, scale: Scale, floor: Amount) {
        let node = self.account(node);
        let limit = self.page(limit, scale);
        let floor = floor.rescaled_up(scale, self.pages[limit.index()].scale);
        self.revise(limit, node, |details, _| details.reserved = floor);
    }

    /// Assumes that the node's kernel holds its reserved floors, until the node acknowledges other
    /// ones.
    pub fn assume_reserved(&mut self, node: NodeId) {
        let node = self.account(node);
        for limit in self.limits_of(node) {
            self.revise(limit, node, |details, _| {
                details.settled.floor = details.settled.floor.max(details.reserved);
            });
        }
    }

    /// Returns the floor that is reserved for a node, and the largest floor that its kernel may
    /// hold.
    #[must_use]
    pub fn floors(&self, node: NodeSlot, limit: LimitSlot) -> (Amount, Amount) {
        let page = &self.pages[limit.index()];
        (
            page.details(node).reserved,
            self.spendable_floor(node, limit),
        )
    }

    /// Returns the largest floor that a node's kernel may hold.
    fn spendable_floor(&self, node: NodeSlot, limit: LimitSlot) -> Amount {
        let page = &self.pages[limit.index()];
        let details = page.details(node);
        let floor = details.settled.floor.max(page.holding(node).latest.floor);
        if details.unanswered > 1 {
            floor.max(self.accounts[node.index()].most(limit).floor)
        } else {
            floor
        }
    }

    /// Returns the limits with a floor reserved for a node, active or not, with their units,
    /// ordered by identity.
    pub fn reserved(&self, node: NodeId) -> impl Iterator<Item = (LimitId, Scale, Amount)> {
        let node = self.node_slot(node);
        self.limits.iter().filter_map(move |(limit, slot)| {
            let page = &self.pages[slot as usize];
            let reserved = page.details(node?).reserved;
            (reserved != Amount::ZERO).then_some((limit, page.scale, reserved))
        })
    }

    /// Enters the new floors without an acknowledgement: a deliberately broken rule.
    pub(crate) fn lower_floors<'a>(&mut self, limits: impl IntoIterator<Item = &'a Limit>) {
        for limit in limits {
            let slot = self.page(limit.id, limit.scale);
            for node in self.nodes_of(slot) {
                self.accounts[node.index()].forget(slot);
                self.revise(slot, node, |details, _| {
                    details.reserved = details.reserved.min(limit.floor);
                    details.settled = Entry::floor(limit.floor);
                    details.unanswered = 0;
                });
            }
        }
    }

    /// Returns true if the node's kernel holds no floor of any active limit or hot key.
    #[must_use]
    pub fn has_given_up(&self, node: NodeId) -> bool {
        let Some(node) = self.node_slot(node) else {
            return true;
        };
        let counts = |(limit, slot): &(LimitId, u32)| {
            self.pages[*slot as usize].is_in_force || limit.is_key()
        };
        let mut limits = self.limits.iter().filter(counts);
        limits.all(|(_, slot)| self.spendable_floor(node, LimitSlot(slot)) == Amount::ZERO)
    }

    /// Removes the floors of a node that is no longer in the roster. Its leased amounts count until
    /// its leases have ended.
    pub fn forget_floors(&mut self, node: NodeId) {
        let node = self.account(node);
        let account = &mut self.accounts[node.index()];
        let has_lease = account.lease_end.is_some();
        if has_lease {
            for change in account.entries_mut() {
                change.entry.floor = Amount::ZERO;
            }
        } else {
            account.clear();
        }
        for limit in self.limits_of(node) {
            self.revise(limit, node, |details, latest| {
                details.reserved = Amount::ZERO;
                if !has_lease {
                    details.settled = Entry::default();
                    details.unanswered = 0;
                }
                details.settled.floor = Amount::ZERO;
                latest.floor = Amount::ZERO;
            });
        }
    }

    /// Returns true if the given floors fit: the part above the node's envelope must fit the free
    /// budget.
    #[must_use]
    pub fn has_room(&self, node: NodeId, floors: &BTreeMap<LimitId, Amount>) -> bool {
        floors.iter().all(|(limit, floor)| {
            let more = floor.saturating_sub(self.envelope(node, *limit));
            more.fits(self.free(*limit))
        })
    }

    /// Records a proposal to a node: `changes`, ordered by slot of the limit. All other limits keep
    /// their latest entry.
    pub fn propose(&mut self, node: NodeSlot, generation: Generation, changes: Vec<Change>) {
        for change in &changes {
            self.begin_proposal(node, change.limit, change.entry);
        }
        self.end_proposal(node, generation, changes);
    }

    /// Reads a word of the entry of one limit for one node, for prefetching.
    pub(crate) fn hint(&self, node: NodeSlot, limit: LimitSlot) -> u64 {
        self.pages[limit.index()].hint(node)
    }

    /// Records the change of one limit for one node: the first half of [`Ledger::propose`]. Calls in
    /// the order of limits are many times faster than in the order of nodes.
    pub(crate) fn begin_proposal(&mut self, node: NodeSlot, limit: LimitSlot, entry: Entry) {
        let floor = self.pages[limit.index()].holding(node).latest.floor;
        if floor != entry.floor {
            set_flag(&mut self.flags.floors, node.index());
        }
        self.change(limit, node, |details, latest| {
            // The previous latest entry stays in the account.
            details.unanswered += 1;
            *latest = entry;
        });
    }

    /// Completes a proposal to one node: the second half of [`Ledger::propose`]. `changes` lists
    /// every change passed to the first half.
    pub(crate) fn end_proposal(
        &mut self,
        node: NodeSlot,
        generation: Generation,
        changes: Vec<Change>,
    ) {
        let batch = Batch {
            generation,
            changes,
        };
        for Change { limit, entry } in self.accounts[node.index()].push(batch) {
            self.change(limit, node, |details, _| {
                details.settled = details.settled.max(entry);
                details.unanswered -= 1;
            });
        }
    }

    /// Records that `node` holds no more than the proposal of `generation` allows.
    pub fn acknowledge(&mut self, node: NodeSlot, generation: Generation) {
        let batches = self.accounts[node.index()].answered(generation);
        let changes = batches.iter().map(|batch| &batch.changes);
        for some in changes.flat_map(|changes| changes.chunks(BATCH_SIZE)) {
            fetch(some.iter().map(|change| self.hint(node, change.limit)));
            for change in some {
                self.settle_answered(node, *change);
            }
        }
    }

    fn settle_answered(&mut self, node: NodeSlot, answered: Change) {
        let Change { limit, entry } = answered;
        let page = &self.pages[limit.index()];
        let (latest, settled) = (page.holding(node).latest, page.details(node).settled);
        if entry.floor != latest.floor || entry.floor != settled.floor {
            set_flag(&mut self.flags.floors, node.index());
        }
        let changed = self.change(limit, node, |details, _| {
            // All earlier entries are superseded.
            details.settled = entry;
            details.unanswered -= 1;
        });
        if changed.latest {
            set_flag(&mut self.flags.latest, node.index());
        }
    }

    /// Records that the commit of a proposal lets `node` hold its lease until `end`, on the
    /// leader's clock. The lease counts from the proposal on, since the commit may arrive late.
    pub fn extend_lease(&mut self, node: NodeSlot, end: Nanos) {
        let known = &mut self.accounts[node.index()].lease_end;
        *known = (*known).max(Some(end));
    }

    /// Returns the end of the last lease of `node`; [`Nanos::ZERO`] if there is none.
    #[must_use]
    pub fn lease_end(&self, node: NodeId) -> Nanos {
        let account = self
            .node_slot(node)
            .map(|slot| &self.accounts[slot.index()]);
        let end = account.and_then(|account| account.lease_end);
        end.unwrap_or(Nanos::ZERO)
    }

    /// Frees the leased amounts of every node whose leases have all ended.
    pub fn expire(&mut self, now: Nanos) {
        for index in 0..self.accounts.len() {
            if self.accounts[index].lease_end.is_none_or(|end| end > now) {
                continue;
            }
            let node = NodeSlot(u32::try_from(index).expect("it came from a slot"));
            self.accounts[index].lease_end = None;
            for limit in self.limits_of(node) {
                let floor = self.spendable_floor(node, limit);
                self.revise(limit, node, |details, _| {
                    details.settled = Entry::floor(floor);
                    details.unanswered = 0;
                });
            }
            self.accounts[index].clear();
        }
    }

    /// Returns the amounts that a node may hold of a limit.
    #[must_use]
    pub fn holding(&self, node: NodeSlot, limit: LimitSlot) -> Holding {
        self.pages[limit.index()].holding(node)
    }

    /// Returns the amounts that nodes may hold of a limit, indexed by node slot. Nodes beyond the
    /// end hold none.
    pub(crate) fn holdings(&self, limit: LimitSlot) -> &[Holding] {
        self.pages[limit.index()].holdings()
    }

    fn find(&self, node: NodeId, limit: LimitId) -> Holding {
        match (self.node_slot(node), self.limit_slot(limit)) {
            (Some(node), Some(limit)) => self.holding(node, limit),
            _ => Holding::default(),
        }
    }

    /// Returns the upper bound for the amount of `limit` that `node` may be using, now or later.
    #[must_use]
    pub fn envelope(&self, node: NodeId, limit: LimitId) -> Amount {
        self.find(node, limit).envelope
    }

    /// Returns the largest floor of `limit` that `node` has not acknowledged giving up.
    #[must_use]
    pub fn floor(&self, node: NodeId, limit: LimitId) -> Amount {
        self.find(node, limit).floor
    }

    /// Returns the entry that was last proposed to `node`, or adopted for it.
    #[must_use]
    pub fn latest(&self, node: NodeId, limit: LimitId) -> Entry {
        self.find(node, limit).latest
    }

    /// Returns the totals of a limit.
    #[must_use]
    pub fn totals(&self, limit: LimitSlot) -> LimitTotals {
        let page = &self.pages[limit.index()];
        let total = page.total();
        LimitTotals {
            total,
            free: page.budget.saturating_sub(total),
            is_over_budget: page.is_over_budget(),
        }
    }

    /// Returns the sum of all envelopes of `limit`.
    #[must_use]
    pub fn total(&self, limit: LimitId) -> Amount {
        let slot = self.limit_slot(limit);
        slot.map_or(Amount::ZERO, |slot| self.totals(slot).total)
    }

    /// Returns the budget that no node may be using; zero while a lowered budget is still being
    /// collected.
    #[must_use]
    pub fn free(&self, limit: LimitId) -> Amount {
        let slot = self.limit_slot(limit);
        slot.map_or(Amount::ZERO, |slot| self.totals(slot).free)
    }

    /// Returns the limits whose envelopes add up to more than their budget. There are none unless a
    /// budget was lowered and the fleet has not returned the difference yet.
    pub fn over_budget(&self) -> impl Iterator<Item = LimitId> {
        let limits = self.limits.iter();
        limits
            .filter(|(_, slot)| self.pages[*slot as usize].is_over_budget())
            .map(|(limit, _)| limit)
    }

    /// Returns true if the limit is one of [`Ledger::over_budget`].
    #[must_use]
    pub fn is_over_budget(&self, limit: LimitId) -> bool {
        self.limit_slot(limit)
            .is_some_and(|slot| self.pages[slot.index()].is_over_budget())
    }

    /// Marks a limit for a new plan.
    pub(crate) fn mark_limit(&mut self, limit: LimitId) {
        if let Some(slot) = self.limit_slot(limit) {
            set_flag(&mut self.flags.limits, slot.index());
        }
    }

    /// Returns true if the envelopes, the latest entries or the budget of a limit changed since the
    /// flag was last [taken](Self::take_limit_flag).
    pub(crate) fn has_limit_flag(&self, limit: LimitSlot) -> bool {
        let flag = self.flags.limits.get(limit.index());
        flag.is_some_and(|flag| *flag)
    }

    /// Returns and clears the flag of [`Ledger::has_limit_flag`].
    pub(crate) fn take_limit_flag(&mut self, limit: LimitSlot) -> bool {
        take_flag(&mut self.flags.limits, limit.index())
    }

    /// Returns true if a reserved floor or a floor that the node may hold changed since the last
    /// call.
    pub(crate) fn take_floor_flag(&mut self, node: NodeSlot) -> bool {
        take_flag(&mut self.flags.floors, node.index())
    }

    /// Returns true if a latest entry of a node changed other than by a proposal since the last
    /// call.
    pub(crate) fn take_latest_flag(&mut self, node: NodeSlot) -> bool {
        take_flag(&mut self.flags.latest, node.index())
    }
}
