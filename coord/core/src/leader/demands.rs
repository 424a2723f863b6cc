//! The demand of every node for every limit, as a table, and the reports that fill it.
//!
//! Reports arrive node by node, while plans are computed limit by limit. So demands are queued
//! first, and then sorted into the table together. Otherwise each row of a report would access
//! another column, with a cache miss each.

use alloc::vec::Vec;

use weir_model::{
    Nanos, Scale, UnitsPerSecond,
    message::Report,
    prefetch::{BATCH_SIZE, fetch},
};

use super::state::{Leader, MAX_MEMBERS_PLANNED_AT_ONCE, PLANS_PER_TICK};
use crate::{
    allocation::tolerance,
    demand::Meter,
    ledger::{LimitSlot, NodeSlot},
};

/// The value for an unknown demand. No meter measures this much.
const UNKNOWN: u64 = u64::MAX;

/// Maximum number of queued demands before the table is updated: four megabytes.
const MAX_QUEUED_DEMANDS: usize = 1 << 18;

/// The demands that meters have measured, stored by limit.
#[derive(Clone, Debug, Default)]
pub(crate) struct Demands {
    /// Indexed by limit, then by node.
    table: Vec<Vec<u64>>,
    /// Indexed by limit: true if any demand changed since the last check.
    pub(crate) has_changed: Vec<bool>,
    /// Demands queued since the last update of the table.
    queued: Vec<QueuedDemand>,
    /// The queued demands sorted by limit, during an update.
    sorted: Vec<QueuedDemand>,
}

#[derive(Clone, Copy, Debug)]
struct QueuedDemand {
    pub(crate) limit: LimitSlot,
    pub(crate) node: NodeSlot,
    demand: u64,
}

/// The demands for one limit.
#[derive(Clone, Copy)]
pub(crate) struct DemandsOf<'d>(&'d [u64]);

impl DemandsOf<'_> {
    /// Returns the demand of a node; `None` if it is unknown.
    pub(crate) fn of(self, node: NodeSlot) -> Option<UnitsPerSecond> {
        let demand = *self.0.get(node.index())?;
        (demand != UNKNOWN).then_some(UnitsPerSecond(demand))
    }
}

impl Demands {
    /// Queues a demand for the next [`Self::settle`].
    pub(crate) fn queue(&mut self, limit: LimitSlot, node: NodeSlot, demand: UnitsPerSecond) {
        let demand = demand.0.min(UNKNOWN - 1);
        self.queued.push(QueuedDemand {
            limit,
            node,
            demand,
        });
        if self.queued.len() >= MAX_QUEUED_DEMANDS {
            self.settle();
        }
    }

    /// Updates the table, limit by limit.
    pub(crate) fn settle(&mut self) {
        let queued = core::mem::take(&mut self.queued);
        let Some(end) = queued.iter().map(|queued| queued.limit.index() + 1).max() else {
            return;
        };
        // A counting sort. Demands for one limit stay in the order of arrival.
        let mut next = alloc::vec![0_usize; end + 1];
        for queued in &queued {
            next[queued.limit.index() + 1] += 1;
        }
        for limit in 0..end {
            next[limit + 1] += next[limit];
        }
        let mut sorted = core::mem::take(&mut self.sorted);
        sorted.clone_from(&queued);
        for queued in &queued {
            let position = &mut next[queued.limit.index()];
            sorted[*position] = *queued;
            *position += 1;
        }
        for queued in &sorted {
            self.set(*queued);
        }
        self.sorted = sorted;
        self.queued = queued;
        self.queued.clear();
    }

    fn set(&mut self, queued: QueuedDemand) {
        let (limit, node) = (queued.limit.index(), queued.node.index());
        if limit >= self.table.len() {
            self.table.resize_with(limit + 1, Vec::new);
            self.has_changed.resize(limit + 1, false);
        }
        let row = &mut self.table[limit];
        if node >= row.len() {
            row.resize(node + 1, UNKNOWN);
        }
        if row[node] != queued.demand {
            self.has_changed[limit] = true;
            row[node] = queued.demand;
        }
    }

    /// Returns the demands of all nodes for one limit.
    pub(crate) fn of_limit(&self, limit: LimitSlot) -> DemandsOf<'_> {
        DemandsOf(self.table.get(limit.index()).map_or(&[], Vec::as_slice))
    }

    /// Converts the demands for a limit to other units.
    pub(crate) fn rescale(&mut self, limit: LimitSlot, from: Scale, to: Scale) {
        self.settle();
        let row = self.table.get_mut(limit.index()).into_iter().flatten();
        for demand in row.filter(|demand| **demand != UNKNOWN) {
            *demand = from.convert(*demand, to).min(UNKNOWN - 1);
        }
    }

    /// Clears the demands in a slot that now belongs to another limit.
    pub(crate) fn forget_limit(&mut self, limit: LimitSlot) {
        self.queued.retain(|queued| queued.limit != limit);
        if let Some(row) = self.table.get_mut(limit.index()) {
            row.clear();
            self.has_changed[limit.index()] = true;
        }
    }

    /// Returns true if any demand for a limit changed since the flag was last
    /// [taken](Self::take_changed).
    pub(crate) fn has_changed(&self, limit: LimitSlot) -> bool {
        self.has_changed
            .get(limit.index())
            .is_some_and(|moved| *moved)
    }

    /// Returns and clears the flag of [`Demands::has_changed`].
    pub(crate) fn take_changed(&mut self, limit: LimitSlot) -> bool {
        let has_changed = self.has_changed.get_mut(limit.index());
        has_changed.is_some_and(core::mem::take)
    }
}

impl Leader {
    /// Records the counters of a report under the active policy. `previous_report` is the time of the
    /// previous report, if that may have left out rows.
    pub(super) fn count(&mut self, previous_report: Option<Nanos>, report: &Report, now: Nanos) {
        self.record_heavy_keys(report, now);
        let Some(member) = self.roster.members.get_mut(&report.node) else {
            return;
        };
        let mut has_changed = false;
        let mut after = 0;
        for rows in report.limits.chunks(BATCH_SIZE) {
            let mut indexes = [None; BATCH_SIZE];
            for (index, counted) in indexes.iter_mut().zip(rows) {
                let slot = self.ledger.limit_slot_after(counted.limit, &mut after);
                *index = slot.and_then(|slot| self.planner.cache.index_of(slot));
            }
            let known = indexes.iter().flatten();
            fetch(known.map(|index| member.hint(self.planner.leased_limits[*index].slot)));
            for (counted, index) in rows.iter().zip(indexes) {
                if let Some(index) = index {
                    let leased = self.planner.leased_limits[index];
                    let Some(limit) = leased.limit(&self.policies.active, &self.hot) else {
                        continue;
                    };
                    let slot = leased.slot;
                    let count = member.count_mut(slot);
                    if previous_report.is_none() {
                        count.meter = Meter::default();
                    }
                    let before = count.meter.rates().demand;
                    count.observe(previous_report, report, counted, limit);
                    let demand = count.meter.rates().demand;
                    has_changed |= demand.0.abs_diff(before.0) > tolerance(limit);
                    self.planner.demands.queue(slot, member.slot, demand);
                    if limit.prefers_known {
                        let usual = counted.usual.saturating_mul(1 << limit.scale.fraction_bits);
                        let usual_rates = &mut *self.planner.usual_rates;
                        usual_rates.queue(slot, member.slot, UnitsPerSecond(usual));
                    }
                } else if let Some(limit) = self.policies.active.limit(counted.limit) {
                    let count = member.other_counts.entry(limit.id).or_default();
                    count.observe(None, report, counted, limit);
                }
            }
        }
        // A changed demand would otherwise wait for the next tick.
        let is_small = self.roster.members.len() <= MAX_MEMBERS_PLANNED_AT_ONCE;
        if has_changed
            && is_small
            && now - self.planner.planned_at >= self.timing.tick / PLANS_PER_TICK
        {
            self.advance(now);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_latest_demand_counts_and_cleared_ones_do_not() {
        let mut demands = Demands::default();
        let (one, other) = (LimitSlot(3), LimitSlot(0));
        let node = NodeSlot(2);
        let queue = |demands: &mut Demands, limit, demand| {
            demands.queue(limit, node, UnitsPerSecond(demand));
        };
        queue(&mut demands, one, 5);
        queue(&mut demands, other, 6);
        queue(&mut demands, one, 7);
        assert_eq!(demands.of_limit(one).of(node), None, "only queued");
        demands.settle();
        assert_eq!(demands.of_limit(one).of(node), Some(UnitsPerSecond(7)));
        assert_eq!(demands.of_limit(other).of(node), Some(UnitsPerSecond(6)));
        assert_eq!(demands.of_limit(one).of(NodeSlot(1)), None);
        assert!(demands.take_changed(one) && !demands.take_changed(one));
        queue(&mut demands, one, 7);
        demands.settle();
        assert!(!demands.take_changed(one), "unchanged");
        queue(&mut demands, one, 8);
        demands.forget_limit(one);
        demands.settle();
        assert_eq!(demands.of_limit(one).of(node), None);
        for demand in 0..=MAX_QUEUED_DEMANDS as u64 {
            queue(&mut demands, other, demand);
        }
        assert!(
            demands.queued.len() < MAX_QUEUED_DEMANDS,
            "the queue is bounded"
        );
    }
}
