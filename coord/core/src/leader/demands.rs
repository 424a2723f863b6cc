//! Records the traffic that reports count.

use weir_model::{
    Nanos, UnitsPerSecond,
    message::Report,
    prefetch::{BATCH_SIZE, fetch},
};

use super::state::{Leader, MAX_MEMBERS_PLANNED_AT_ONCE, PLANS_PER_TICK};
use crate::{allocation::tolerance, demand::Meter};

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
                let slot = self.book.limit_slot_after(counted.limit, &mut after);
                *index = slot.and_then(|slot| self.planner.cache.0.index_of(slot));
            }
            let known = indexes.iter().flatten();
            fetch(known.map(|index| member.hint(self.planner.leased_limits.0[*index].slot)));
            for (counted, index) in rows.iter().zip(indexes) {
                if let Some(index) = index {
                    let leased = self.planner.leased_limits.0[index];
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
                    self.planner.demands.0.queue(slot, member.slot, demand);
                    if limit.prefers_known {
                        let usual = counted.usual.saturating_mul(1 << limit.scale.fraction_bits);
                        let usual_rates = &mut self.planner.usual_rates.0;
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
