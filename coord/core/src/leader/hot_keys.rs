//! *Hot keys*: keys of merged limits that have a budget of their own.
//!
//! The traffic of single keys is [summed](crate::key_demands) over the nodes. A key that needs more than
//! the hosts' cold buckets give it gets a page in the ledger. From then on it is handled like any
//! leased limit: divided by demand, proposed, acknowledged, committed, leased, and adopted by the
//! next leader. Its safety needs no separate proof, because its budget is separate from the cold
//! buckets (see [`weir_model::hot`]):
//!
//! - strict: the hosts' cold buckets always have one half of the limit for each key, and the page
//!   has the other. So a key may be promoted and demoted at any time, on any part of the fleet.
//! - elastic: on a host with the grant, the grant alone decides. Members without it give the key
//!   the whole rate each, so the bound applies once all members have acknowledged the grant.
//!
//! A demoted key is missing from proposals until its holders have acknowledged. Its page counts
//! until then, or until their leases have ended. If the page were removed at once, the same budget
//! would be granted twice when the key becomes hot again.
//!
//! A policy may change the length of a strict limit's keys. A source then belongs to one key on
//! hosts with the new policy, and to another key on hosts with the old one. Cold shares still add
//! up correctly, since each host uses one of the two keys; pages do not. So no key of the new
//! length gets a page while any node may hold a lease for the old length. Without that, a source on
//! two hosts could use the hot half twice.
//!
//! A new leader has the pages from the register, but not the keys, since identities are hashes. At
//! first its proposals leave the set of hot keys unchanged. It adopts the keys that nodes report,
//! and demotes the others afterwards. Without that, elastic keys would have the whole rate on every
//! host after each take-over.

use alloc::{collections::BTreeMap, vec::Vec};
use core::{cmp::Reverse, time::Duration};

use weir_model::{
    Amount, HotKey, Limit, LimitId, Nanos, NodeId, Units, UnitsPerSecond,
    hot::{MAX_HOT_KEYS, MAX_HOT_KEYS_PER_LIMIT},
    message::Report,
    policy::Promise,
};

use super::state::{Leader, coordinated};
use crate::{
    allocation::AllocationInput,
    key_demands::{KeyDemand, KeyDemands},
    ledger::{LimitSlot, LimitTotals},
    rules::Mutation,
};

/// Maximum number of rows in a proposal: leased limits and hot keys.
pub(crate) const MAX_ROWS: usize = 4_096;

/// The hot keys of a term.
#[derive(Clone, Debug, Default, Hash)]
pub(crate) struct HotKeys {
    pub(crate) key_demands: KeyDemands,
    pub(crate) pages: BTreeMap<LimitId, Page>,
    /// Demoted keys that nodes may still hold; `None` for a key that only an earlier leader could
    /// name.
    pub(crate) retired: BTreeMap<LimitId, Option<HotKey>>,
    /// The time until which proposals leave hot keys unchanged. `None` without merged limits:
    /// proposals always leave them unchanged.
    pub(crate) learns_until: Option<Nanos>,
    /// True if the keys demoted before `learns_until` have been planned again since.
    pub(crate) has_learned: bool,
    /// The set of hot keys in the latest proposal.
    announced: Option<Vec<HotKey>>,
    /// True if keys were promoted or demoted since the places were arranged.
    pub(crate) has_changed: bool,
}

#[derive(Clone, Debug, Hash)]
pub(crate) struct Page {
    pub(crate) key: HotKey,
    pub(crate) limit: Limit,
    /// The rate to divide: the budget without the part reserved for the floors of an elastic key.
    pub(crate) aim: UnitsPerSecond,
    pub(crate) quiet_since: Option<Nanos>,
}

impl HotKeys {
    /// Returns the limit that represents a hot key.
    pub(crate) fn limit(&self, id: LimitId) -> Option<&Limit> {
        Some(&self.pages.get(&id)?.limit)
    }

    /// Returns the identities of the hot keys.
    pub(crate) fn ids(&self) -> impl Iterator<Item = LimitId> {
        self.pages.keys().copied()
    }

    /// Returns the identities of demoted keys that nodes may still hold.
    pub(crate) fn retired(&self) -> impl Iterator<Item = LimitId> {
        self.retired.keys().copied()
    }

    /// Returns the budget to divide for a hot key. Unused floors of an elastic key are added to it,
    /// so they take nothing from members with more demand.
    pub(crate) fn open_budget(&self, limit: &Limit, inputs: &[AllocationInput<'_>]) -> Amount {
        let floor = limit.floor.rate.0;
        let unused: u64 = inputs
            .iter()
            .map(|input| floor.saturating_sub(input.demand.0))
            .sum();
        let page = self.pages.get(&limit.id);
        let aim = page.map_or(0, |page| page.aim.0).saturating_add(unused);
        Amount {
            rate: limit.budget.rate.min(UnitsPerSecond(aim)),
            ..limit.budget
        }
    }

    /// Returns the estimated demand of a node for a hot key without reported counters.
    pub(crate) fn wanted(&self, node: NodeId, id: LimitId) -> Option<UnitsPerSecond> {
        let key = self.pages.get(&id)?.key;
        let offered = self.key_demands.offered(node, (key.limit, key.key));
        (offered.0 > 0).then_some(offered)
    }

    /// Returns the set of hot keys in the latest proposal.
    pub(crate) fn announced(&self) -> Option<Vec<HotKey>> {
        self.announced.clone()
    }

    /// Returns true if the set of hot keys is complete.
    pub(crate) fn is_complete(&self, now: Nanos) -> bool {
        self.learns_until.is_some_and(|until| now >= until)
    }

    fn to_announce(&self, now: Nanos) -> Option<Vec<HotKey>> {
        let keys = || self.pages.values().map(|page| page.key).collect();
        self.is_complete(now).then(keys)
    }

    /// Records that a proposal is being sent.
    pub(crate) fn announce(&mut self, now: Nanos) {
        self.announced = self.to_announce(now);
    }

    /// Returns true if the set of hot keys differs from the latest proposal.
    pub(crate) fn has_news(&self, now: Nanos) -> bool {
        let keys = self.pages.values().map(|page| &page.key);
        self.is_complete(now)
            && !self
                .announced
                .as_ref()
                .is_some_and(|announced| announced.iter().eq(keys))
    }

    /// Returns true if there is room for another hot key. Keys that a single node reports get at
    /// most half of the slots. So a faulty node cannot displace keys that only the sum over the
    /// fleet shows; and a key with traffic on one node only is limited by that node's own bucket.
    pub(crate) fn has_room(&self, key: &HotKey, is_adopted: bool, rows: usize) -> bool {
        let of_limit = self.pages.values();
        let of_limit = of_limit.filter(|page| page.key.limit == key.limit).count();
        let most = MAX_HOT_KEYS.min(rows);
        let part = if !is_adopted && self.key_demands.is_named_once((key.limit, key.key)) {
            2
        } else {
            1
        };
        self.pages.len() < most / part && of_limit < MAX_HOT_KEYS_PER_LIMIT / part
    }
}

/// The number of ticks for which a new leader leaves hot keys unchanged: twice the period in which
/// nodes report their heavy keys.
const LEARNING_TICKS: u32 = 10;
/// The number of ticks for which a node's list of keys counts: four times the period in which nodes
/// repeat it.
const LIST_LIFETIME_TICKS: u32 = 20;
/// The time for which a key stays hot with less than half the traffic that made it hot.
const DEMOTION_DELAY: Duration = Duration::from_secs(2);

impl Leader {
    /// Returns the hot keys.
    pub fn hot_keys(&self) -> impl Iterator<Item = &HotKey> {
        self.hot.pages.values().map(|page| &page.key)
    }

    /// Returns the hot keys with their traffic over the fleet, as far as nodes have reported it.
    pub fn hot_key_traffic(&self) -> impl Iterator<Item = (HotKey, UnitsPerSecond)> {
        let pages = self.hot.pages.values();
        pages.map(|Page { key, .. }| (*key, self.hot.key_demands.of((key.limit, key.key)).sum))
    }

    /// Starts to learn the hot keys, at the start of a term or with the first policy that has
    /// merged limits.
    pub(super) fn learn_hot_keys(&mut self, now: Nanos) {
        let learns = !self.rules.breaks(Mutation::HotKeysUnlearned);
        let ticks = if learns { LEARNING_TICKS } else { 0 };
        let until = now + self.timing.tick * ticks;
        self.hot.learns_until = self.merges().then_some(until);
        self.hot.has_learned = false;
    }

    /// Returns true if the policy has limits with merged keys.
    fn merges(&self) -> bool {
        let members = self.policies.active.fleet.max_members;
        let mut limits = self.policies.active.limits.iter();
        limits.any(|limit| limit.merges_keys(members))
    }

    /// Records the heavy keys in a report. An empty list means no change.
    pub(super) fn record_heavy_keys(&mut self, report: &Report, now: Nanos) {
        if !report.heavy.is_empty() {
            self.hot.key_demands.record(report.node, &report.heavy, now);
            self.mark_hot_keys();
        }
    }

    /// Marks all hot keys for a new plan, since their estimated demands may have changed.
    fn mark_hot_keys(&mut self) {
        for id in self.hot.pages.keys() {
            self.ledger.mark_limit(*id);
        }
    }

    /// Promotes and demotes keys according to their traffic.
    pub(super) fn update_hot_keys(&mut self, now: Nanos) {
        if self.hot.learns_until.is_none() {
            self.learn_hot_keys(now);
        }
        if self.hot.learns_until.is_none() {
            return;
        }
        if self
            .hot
            .key_demands
            .remove_expired(self.timing.tick * LIST_LIFETIME_TICKS, now)
        {
            self.mark_hot_keys();
        }
        self.demote_keys(now);
        let is_learning = !self.hot.is_complete(now);
        let mut candidates: Vec<(bool, KeyDemand, HotKey)> = Vec::new();
        for ((limit, key), offered) in self.hot.key_demands.merged() {
            let Some(limit) = self
                .policies
                .active
                .limit(limit)
                .filter(|limit| limit.has_key(key))
            else {
                continue;
            };
            let hot = HotKey::new(limit, key);
            let is_adopted = is_learning && self.ledger.total(hot.id) != Amount::ZERO;
            let is_taken = self.hot.pages.contains_key(&hot.id);
            if !is_taken && (is_adopted || is_over(limit, offered, 1)) {
                candidates.push((is_adopted, offered, hot));
            }
        }
        candidates.sort_by_key(|candidate| Reverse(*candidate));
        let rows = self.rows_for_keys();
        let expiring_keys = if candidates.is_empty() {
            Vec::new()
        } else {
            self.expiring_keys()
        };
        for (is_adopted, _, hot) in candidates {
            // If two keys have the same identity, only the first is promoted.
            let is_taken = self.hot.pages.contains_key(&hot.id);
            let has_to_wait = !is_adopted && self.shares_budget(&hot, &expiring_keys);
            if !is_taken && !has_to_wait && self.hot.has_room(&hot, is_adopted, rows) {
                self.promote(hot);
            }
        }
        if !is_learning {
            self.retire_unknown();
        }
        let learns_now = !is_learning && !self.hot.has_learned;
        self.hot.has_learned |= learns_now;
        if self.hot.has_news(now) || learns_now {
            // Demoted keys can be withdrawn only when the set is complete, so they are planned
            // again now, even if a proposal before this tick already named the set.
            for id in self.hot.retired.keys() {
                self.ledger.mark_limit(*id);
            }
        }
        self.forget_spent();
        if core::mem::take(&mut self.hot.has_changed) {
            self.index_leased_limits();
        }
    }

    /// Returns the number of hot keys that fit into a proposal beside the leased limits.
    fn rows_for_keys(&self) -> usize {
        MAX_ROWS.saturating_sub(coordinated(&self.policies.active).count())
    }

    /// Returns the keys that are not hot but may still be leased; `None` for a key that only an
    /// earlier leader could name.
    fn expiring_keys(&self) -> Vec<Option<HotKey>> {
        let cold = |id: &LimitId| !self.hot.pages.contains_key(id) && self.ledger.is_leased(*id);
        let cold = self.ledger.keys().filter(cold);
        cold.map(|id| *self.hot.retired.get(&id)?).collect()
    }

    /// Returns true if a strict key may share a source with one of these keys of another length.
    fn shares_budget(&self, key: &HotKey, others: &[Option<HotKey>]) -> bool {
        let limit = self.policies.active.limit(key.limit);
        let is_strict = limit.is_some_and(|limit| limit.promise == Promise::Strict);
        let shares = |other: &Option<HotKey>| {
            other.is_none_or(|other| {
                other.limit == key.limit && other.key.length() != key.key.length()
            })
        };
        is_strict && others.iter().any(shares)
    }

    fn promote(&mut self, key: HotKey) {
        let Some((limit, aim)) = self.page_of(&key) else {
            return;
        };
        self.ledger.begin_limit(limit.id, limit.scale, limit.budget);
        let page = Page {
            key,
            limit,
            aim,
            quiet_since: None,
        };
        self.hot.retired.remove(&key.id);
        self.hot.pages.insert(key.id, page);
        self.hot.has_changed = true;
    }

    /// Returns the totals of a hot key under the assumption that every member holds its floor, with
    /// room for the floors of future members.
    ///
    /// Floors do not end, and the roster does not contain those of hot keys. Once voters have lost
    /// a register, no leader has a record of their holders.
    pub(super) fn with_floors(
        &self,
        slot: LimitSlot,
        limit: &Limit,
        totals: LimitTotals,
    ) -> LimitTotals {
        let members = self.roster.members.values();
        let missing: Amount = members
            .map(|member| {
                let booked = self.ledger.holding(member.slot, slot).envelope;
                limit.floor.saturating_sub(booked)
            })
            .sum();
        let total = totals.total.saturating_add(missing);
        let places = u64::from(self.policies.active.fleet.max_members);
        let vacant = places.saturating_sub(self.roster.members.len() as u64);
        let budget = limit.budget.saturating_sub(Amount {
            rate: UnitsPerSecond(limit.floor.rate.0.saturating_mul(vacant)),
            burst: Units(limit.floor.burst.0.saturating_mul(vacant)),
        });
        let free = budget.saturating_sub(total);
        LimitTotals {
            total,
            free,
            ..totals
        }
    }

    /// Demotes the keys of an earlier leader that no node reports.
    fn retire_unknown(&mut self) {
        let is_known =
            |id: &LimitId| self.hot.pages.contains_key(id) || self.hot.retired.contains_key(id);
        let unknown: Vec<LimitId> = self.ledger.keys().filter(|id| !is_known(id)).collect();
        for id in unknown {
            if let Some(scale) = self.ledger.scale(id) {
                // The whole amount must be given back; it does not exceed any budget.
                let held = self.ledger.total(id);
                self.ledger.begin_limit(id, scale, held);
                self.retire(id, None);
            }
        }
    }

    fn forget_spent(&mut self) {
        let base = self.voters.oldest_base();
        let spent: Vec<LimitId> = self
            .hot
            .retired()
            .filter(|id| self.ledger.is_spent(*id, base))
            .collect();
        for id in spent {
            self.hot.retired.remove(&id);
            self.hot.has_changed = true;
            self.ledger.forget_limit(id);
        }
    }

    /// Returns the limit that represents a hot key under the active policy, and the rate to divide.
    fn page_of(&self, key: &HotKey) -> Option<(Limit, UnitsPerSecond)> {
        let mut limit = self.policies.active.hot_limit(key)?;
        let of = self.policies.active.limit(key.limit)?;
        if self.rules.breaks(Mutation::HotPoolWhole) {
            limit.budget = limit.budget.max(of.budget);
        }
        let aim = match of.promise {
            Promise::Elastic => of.budget.rate,
            Promise::Strict | Promise::Local => limit.budget.rate,
        };
        Some((limit, aim))
    }

    fn demote_keys(&mut self, now: Nanos) {
        let mut cold = Vec::new();
        let is_learning = !self.hot.is_complete(now);
        for (id, page) in &mut self.hot.pages {
            // Counters are exact; until there are any, samples are used.
            let slot = self.ledger.limit_slot(*id);
            let recent = self.roster.members.values().filter(|member| {
                let last = member.last_report;
                last.is_some_and(|last| now - last.at <= self.timing.max_report_age())
            });
            let counts = recent.filter_map(|member| member.count(slot?));
            let counted = counts.fold(KeyDemand::default(), |offered, count| {
                offered.and(count.meter.rates().offered)
            });
            let sampled = self.hot.key_demands.of((page.key.limit, page.key.key));
            let is_wanted = self
                .policies
                .active
                .limit(page.key.limit)
                .is_some_and(|limit| is_over(limit, counted, 2) || is_over(limit, sampled, 2));
            if is_wanted || is_learning {
                page.quiet_since = None;
            } else if now - *page.quiet_since.get_or_insert(now) >= DEMOTION_DELAY {
                cold.push(*id);
            }
        }
        for id in cold {
            let page = self.hot.pages.remove(&id);
            self.retire(id, page.map(|page| page.key));
        }
    }

    /// Demotes a key. Its page stays active until no node may hold any of it.
    fn retire(&mut self, id: LimitId, key: Option<HotKey>) {
        self.hot.has_changed = true;
        if self.rules.breaks(Mutation::HotPageForgotten) {
            self.ledger.forget_limit(id);
        } else {
            self.hot.retired.insert(id, key);
            self.ledger.mark_limit(id);
        }
    }

    /// Applies a new policy to the hot keys: updates their limits, or demotes them.
    pub(super) fn apply_policy_to_hot_keys(&mut self) {
        // If this policy is the first with merged keys, the next tick starts to learn.
        if !self.merges() {
            self.hot.learns_until = None;
        }
        let pages = core::mem::take(&mut self.hot.pages);
        for (id, page) in pages {
            let known = self.page_of(&page.key);
            let (scale, budget) = known
                .as_ref()
                .map_or((page.limit.scale, page.limit.budget), |(limit, _)| {
                    (limit.scale, limit.budget)
                });
            self.ledger.begin_limit(id, scale, budget);
            if let Some((limit, aim)) = known {
                let page = Page { limit, aim, ..page };
                self.hot.pages.insert(id, page);
            } else {
                self.retire(id, Some(page.key));
            }
        }
        let retired: Vec<LimitId> = self.hot.retired().collect();
        for id in retired {
            if let Some(scale) = self.ledger.scale(id) {
                let held = self.ledger.total(id);
                self.ledger.begin_limit(id, scale, held);
            }
        }
    }
}

/// Returns true if a key needs more than one part in `divisor` of its cold share: for a strict
/// limit the share of any host, for an elastic one the rate over all hosts.
fn is_over(limit: &Limit, offered: KeyDemand, divisor: u64) -> bool {
    match limit.promise {
        Promise::Strict => limit
            .key_amount()
            .is_some_and(|cold| offered.most.0 > cold.rate.0 / divisor),
        Promise::Elastic => offered.sum.0 > limit.budget.rate.0 / divisor,
        Promise::Local => false,
    }
}

#[cfg(test)]
mod tests {
    use weir_model::prefix::Prefix;

    use super::{super::planner::tests::limit, *};

    const NOW: Nanos = Nanos(1_000_000_000);

    pub(crate) fn key(number: u32) -> HotKey {
        HotKey {
            id: LimitId(1 << 63 | u64::from(number)),
            limit: LimitId(1),
            key: Prefix::containing(core::net::Ipv4Addr::from(number).into(), 32).unwrap(),
        }
    }

    fn named(keys: impl Iterator<Item = u32>) -> Vec<weir_model::HeavyKey> {
        let heavy = |number| weir_model::HeavyKey {
            limit: LimitId(1),
            key: key(number).key,
            offered: UnitsPerSecond(u64::MAX),
        };
        keys.map(heavy).collect()
    }

    #[test]
    fn keys_of_a_single_node_leave_room_for_keys_of_several() {
        let all = MAX_HOT_KEYS_PER_LIMIT as u32;
        let [faulty, one, other] = [1, 2, 3].map(NodeId::from_u128);
        let mut hot = HotKeys::default();
        hot.key_demands.record(faulty, &named(0..all), NOW);
        for node in [one, other] {
            hot.key_demands.record(node, &named(all..2 * all), NOW);
        }
        let mut promoted = |numbers: core::ops::Range<u32>| {
            let before = hot.pages.len();
            for key in numbers.map(key) {
                if hot.has_room(&key, false, MAX_ROWS) {
                    let page = Page {
                        key,
                        limit: limit(1, 1_000),
                        aim: UnitsPerSecond(1),
                        quiet_since: None,
                    };
                    hot.pages.insert(key.id, page);
                }
            }
            hot.pages.len() - before
        };
        assert_eq!(promoted(0..all), MAX_HOT_KEYS_PER_LIMIT / 2);
        assert_eq!(promoted(all..2 * all), MAX_HOT_KEYS_PER_LIMIT.div_ceil(2));
    }
}
