//! *Elastic* limits: traffic admitted above rate and burst is paid back.
//!
//! The burst of an elastic limit includes its [excess](weir_model::Limit::elastic_burst). So the
//! ledger keeps the sum over any period within rate, burst and excess after any failure, as for any
//! burst. Paying back is an additional service of the leader: it adds up the admitted traffic in a
//! bucket like the receiver's. While that contains more than the burst without the excess, the
//! leader divides less than the rate between the nodes. Buckets fill again only where nodes send
//! less than their grant, so nothing is lent twice meanwhile.
//!
//! Without this, an overloaded fleet that has borrowed the excess keeps it as long as the overload
//! lasts.

use alloc::collections::BTreeMap;
use core::{cmp::Ordering, time::Duration};

use weir_model::{
    Amount, Limit, LimitId, Nanos, NodeId, Scale, UnitsPerSecond, policy::Promise, time::nanos_of,
};

use super::state::Leader;
use crate::{allocation::tolerance, report_filter::MAX_OMISSION_TIME, rules::Mutation};

const NANOS_PER_SECOND: u128 = 1_000_000_000;
/// The largest part of the rate that is held back.
const MAX_HELD_BACK_DIVISOR: u64 = 2;
/// The length of time, in seconds of a node's rate, for which traffic that was admitted but not
/// reported is accepted later: a lost row is repeated once, and the repetition may be lost too.
const LATE_REPORT_SECONDS: u64 = (2 * MAX_OMISSION_TIME.as_millis() as u64).div_ceil(1_000);
/// The tolerance for nodes whose clocks run faster.
const CLOCK_SLACK_DIVISOR: u128 = 64;

/// The debts of elastic limits.
#[derive(Clone, Debug, Default, Hash)]
pub(crate) struct Debts {
    pub(crate) limits: BTreeMap<LimitId, Debt>,
}

#[derive(Clone, Debug, Default, Hash)]
pub(crate) struct Debt {
    /// The units of all amounts in this struct.
    scale: Scale,
    pub(crate) held_back: UnitsPerSecond,
    settled: Nanos,
    /// The level of the receiver's bucket, in units.
    level: u128,
    /// The traffic counted since `settled`.
    current: Interval,
    /// The traffic of the previous interval, which is not in the level yet.
    pending: Interval,
    /// The offered rate of the interval before that, in units per second.
    before: u128,
    /// The latest counters of each node.
    counted: BTreeMap<NodeId, NodeUsage>,
}

/// A node's counters since its bucket was created, in tokens.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Counters {
    /// The number of resets: [`Meter::restarts`](crate::demand::Meter::restarts).
    pub(crate) restarts: u32,
    pub(crate) offered: u64,
    pub(crate) admitted: u64,
}

/// The latest counters of a node, and the traffic that it could still have admitted. A node's
/// reported traffic is capped by its grants. Without the cap, a faulty node would cause the leader
/// to hold back the rate of all others.
#[derive(Clone, Copy, Debug, Hash)]
struct NodeUsage {
    pub(crate) counted: Counters,
    /// The traffic that the node could have admitted beyond its reports, in units.
    credit: u128,
    /// The largest amount that it could use until now.
    envelope: Amount,
    at: Nanos,
}

/// The traffic counted by all nodes in an interval.
#[derive(Clone, Copy, Debug, Default, Hash)]
struct Interval {
    nanos: u128,
    /// In units.
    offered: u128,
    /// In units.
    admitted: u128,
}

fn is_elastic(limit: &Limit) -> bool {
    limit.promise == Promise::Elastic && limit.is_leased()
}

impl Debts {
    /// Assumes the largest possible debt, at the start of a term: the debts of earlier terms are
    /// unknown.
    pub(crate) fn assume_largest_debt<'a>(
        &mut self,
        limits: impl Iterator<Item = &'a Limit>,
        now: Nanos,
    ) {
        for limit in limits.filter(|limit| is_elastic(limit)) {
            let settled = now;
            let debt = Debt::largest(limit);
            self.limits.insert(limit.id, Debt { settled, ..debt });
        }
    }

    /// Returns the part of a limit's rate that is currently held back.
    pub(crate) fn held_back(&self, limit: LimitId) -> UnitsPerSecond {
        let debt = self.limits.get(&limit);
        debt.map_or(UnitsPerSecond(0), |debt| debt.held_back)
    }

    /// Applies the limits of a new policy. A new limit has no debt, since its buckets start empty.
    /// A limit with changed units is counted again in those, with the largest possible debt.
    pub(crate) fn follow<'a>(&mut self, limits: impl Iterator<Item = &'a Limit>) {
        let mut before = core::mem::take(&mut self.limits);
        for limit in limits.filter(|limit| is_elastic(limit)) {
            let scale = limit.scale;
            let debt = match before.remove(&limit.id) {
                Some(debt) if debt.scale == scale => debt,
                Some(_) => Debt::largest(limit),
                None => Debt {
                    scale,
                    ..Debt::default()
                },
            };
            self.limits.insert(limit.id, debt);
        }
    }
}

impl Debt {
    /// Returns the largest possible debt.
    fn largest(limit: &Limit) -> Self {
        Self {
            scale: limit.scale,
            level: u128::from(limit.budget.burst.0),
            ..Self::default()
        }
    }

    /// Forgets the counters of all other nodes.
    pub(crate) fn retain_nodes(&mut self, is_member: impl Fn(NodeId) -> bool) {
        self.counted.retain(|node, _| is_member(*node));
    }

    /// Records a node's counters, and the envelope that it may have used at `at`.
    pub(crate) fn count(&mut self, node: NodeId, now: Counters, envelope: Amount, at: Nanos) {
        let Some(known) = self.counted.get_mut(&node) else {
            let known = NodeUsage {
                counted: now,
                credit: most_credit(envelope),
                envelope,
                at,
            };
            self.counted.insert(node, known);
            return;
        };
        known.accrue(envelope, at);
        let before = known.counted;
        known.counted = now;
        // The counters of a newer bucket start at zero, so all of their traffic is new.
        let since = match now.restarts.cmp(&before.restarts) {
            Ordering::Greater => Counters::default(),
            Ordering::Equal => before,
            // Another meter: the start of its counters is unknown.
            Ordering::Less => return,
        };
        let more = |before: u64, now: u64| {
            u128::from(now.saturating_sub(before)) << self.scale.fraction_bits
        };
        let offered = more(since.offered, now.offered);
        let admitted = more(since.admitted, now.admitted).min(known.credit);
        known.credit -= admitted;
        self.current.offered = self.current.offered.saturating_add(offered);
        self.current.admitted = self.current.admitted.saturating_add(admitted);
        // The predicted counter may have been slightly larger than the reported one.
        known.counted.offered = now.offered.max(since.offered);
        known.counted.admitted = now.admitted.max(since.admitted);
    }

    /// Advances the level up to `counted`, the average time of the latest reports.
    pub(crate) fn settle(&mut self, limit: &Limit, counted: Nanos) {
        let elapsed = counted - self.settled;
        if elapsed.is_zero() {
            return;
        }
        let is_first = self.settled == Nanos::ZERO;
        self.settled = counted;
        if is_first {
            self.current = Interval::default();
            return;
        }
        let mut current = core::mem::take(&mut self.current);
        current.nanos = elapsed.as_nanos();
        let pending = core::mem::replace(&mut self.pending, current);
        if pending.nanos > 0 {
            let rate = u128::from(limit.budget.rate.0);
            let (before, after) = (self.before, self.pending.per_second());
            self.level = pending.level_after(self.level, rate, before, after);
            self.before = pending.per_second();
        }
    }

    /// Returns the rate to hold back: at most twice the excess per second, and no more than is
    /// needed within one tick.
    pub(crate) fn due(&self, limit: &Limit, tick: Duration) -> UnitsPerSecond {
        let lent = limit.elastic_burst().0;
        let burst = u128::from(limit.budget.burst.0.saturating_sub(lent));
        let owed = self.level.saturating_sub(burst);
        if owed <= u128::from(tolerance(limit)) {
            return UnitsPerSecond(0);
        }
        let at_once = owed.saturating_mul(NANOS_PER_SECOND) / tick.as_nanos().max(1);
        let most = (lent.saturating_mul(2)).min(limit.budget.rate.0 / MAX_HELD_BACK_DIVISOR);
        UnitsPerSecond(u64::try_from(at_once).unwrap_or(u64::MAX).min(most))
    }
}

/// Returns the largest amount of traffic that a node can have admitted at once.
fn most_credit(envelope: Amount) -> u128 {
    u128::from(envelope.burst.0) + u128::from(envelope.rate.0) * u128::from(LATE_REPORT_SECONDS)
}

impl NodeUsage {
    fn accrue(&mut self, envelope: Amount, at: Nanos) {
        let larger = envelope.max(self.envelope);
        let more = u128::from(larger.rate.0) * (at - self.at).as_nanos() / NANOS_PER_SECOND;
        let more = more + more / CLOCK_SLACK_DIVISOR;
        // A burst that grows adds no credit, since the new part starts empty.
        let credit = self.credit.saturating_add(more);
        self.credit = credit.min(most_credit(larger));
        (self.envelope, self.at) = (envelope, at);
    }
}

impl Interval {
    fn per_second(&self) -> u128 {
        (self.offered.saturating_mul(NANOS_PER_SECOND))
            .checked_div(self.nanos)
            .unwrap_or(0)
    }

    /// Returns the level of a receiver's bucket at the end of the interval, given the level at its
    /// start. It saturates, since a node may report any counters.
    ///
    /// If the offered rate was below the limit's rate before and is above it afterwards, it rose
    /// within the interval, and the offered traffic shows when. Until then an empty bucket stayed
    /// empty. If it were drained for the whole interval, the traffic of a tick would be hidden,
    /// which is as much as the excess.
    fn level_after(&self, level: u128, rate: u128, before: u128, after: u128) -> u128 {
        let now = self.per_second();
        let above = if before < rate && rate < after {
            let risen = now.saturating_sub(before).min(after - before);
            self.nanos.saturating_mul(risen) / (after - before)
        } else {
            self.nanos
        };
        let below = self.nanos - above;
        let quiet = (before.saturating_mul(below) / NANOS_PER_SECOND).min(self.admitted);
        let drained = |nanos: u128| rate.saturating_mul(nanos) / NANOS_PER_SECOND;
        let level = level.saturating_add(quiet).saturating_sub(drained(below));
        let level = level.saturating_add(self.admitted - quiet);
        level.saturating_sub(drained(above))
    }
}

impl Leader {
    /// Updates the debts of elastic limits and the rates to hold back, once a tick.
    pub(super) fn settle_debts(&mut self, now: Nanos) {
        if self.debts.limits.is_empty() {
            return;
        }
        let Some(counted) = self.counted_until(now) else {
            return;
        };
        for (id, debt) in &mut self.debts.limits {
            if let Some(limit) = self.policies.active.limit(*id) {
                let slot = self.ledger.limit_slot(*id);
                // A member that returns has another meter.
                debt.retain_nodes(|node| self.roster.members.contains_key(&node));
                for (node, member) in &self.roster.members {
                    let count = slot.and_then(|slot| member.count(slot));
                    let counted = count.zip(member.last_report).and_then(|(count, last)| {
                        let restarts = count.meter.restarts();
                        let until = count.meter.counted_until(last.timestamp.at, limit.scale);
                        until.map(|(offered, admitted)| Counters {
                            restarts,
                            offered,
                            admitted,
                        })
                    });
                    if let (Some(counted), Some(slot)) = (counted, slot) {
                        let envelope = self.ledger.holding(member.slot, slot).envelope;
                        debt.count(*node, counted, envelope, now);
                    }
                }
                debt.settle(limit, counted);
                let due = debt.due(limit, self.timing.tick);
                if due != debt.held_back && !self.rules.breaks(Mutation::DebtUnpaid) {
                    debt.held_back = due;
                    self.ledger.mark_limit(*id);
                }
            }
        }
    }

    /// Returns the average time of the latest reports. The admitted traffic is known up to that
    /// time, not up to now.
    fn counted_until(&self, now: Nanos) -> Option<Nanos> {
        let recent = self
            .roster
            .members
            .values()
            .filter_map(|member| member.last_report);
        let ages = recent.map(|last| now - last.at);
        let fresh = ages.filter(|age| *age <= self.timing.max_report_age());
        let (sum, count) = fresh.fold((Duration::ZERO, 0), |(sum, count), age| {
            (sum + age, count + 1)
        });
        let age = sum.checked_div(count)?;
        Some(Nanos(now.0.saturating_sub(nanos_of(age))))
    }
}

#[cfg(test)]
mod tests {
    use weir_model::Units;

    use super::{super::planner::tests::limit, *};

    const NODE: NodeId = NodeId::from_u128(1);
    const EVERYTHING: Amount = Amount {
        rate: UnitsPerSecond(u64::MAX),
        burst: Units(u64::MAX),
    };

    fn elastic(rate: u64) -> Limit {
        limit(1, rate)
    }

    pub(crate) const fn counted(restarts: u32, tokens: u64) -> Counters {
        Counters {
            restarts,
            offered: tokens,
            admitted: tokens,
        }
    }

    /// Returns a tenth of a second with this traffic. A rate of 1,000 gives a hundred units in that
    /// time.
    fn tenth(offered: u128, admitted: u128) -> Interval {
        Interval {
            nanos: NANOS_PER_SECOND / 10,
            offered,
            admitted,
        }
    }

    #[test]
    fn a_rise_within_an_interval_is_counted() {
        // Ten units a tenth, then two hundred from the middle on, of which fifty are a burst.
        let rising = tenth(105, 105);
        assert_eq!(rising.level_after(0, 1_000, 100, 2_000), 50);
        // The same without a rise: all traffic is below the rate.
        assert_eq!(tenth(105, 95).level_after(0, 1_000, 1_050, 1_050), 0);
        // Above the rate before and afterwards: the admitted traffic less the rate.
        assert_eq!(tenth(200, 120).level_after(30, 1_000, 2_000, 2_000), 50);
        // The rate fell: the bucket drains for the whole interval.
        assert_eq!(tenth(50, 50).level_after(70, 1_000, 2_000, 100), 20);
    }
    #[test]
    fn impossible_counters_saturate_the_debt() {
        let all = tenth(u128::MAX, u128::MAX);
        let most = all.level_after(u128::MAX, 1_000, all.per_second(), u128::MAX);
        assert!(most > u128::MAX / 2, "{most}");
        let mut debt = Debt::largest(&elastic(900));
        debt.scale.fraction_bits = Scale::MAX_FRACTION_BITS;
        for most in [0, u64::MAX] {
            debt.count(NODE, counted(0, most), EVERYTHING, Nanos(1));
        }
        debt.current.nanos = 1;
        assert!(debt.current.per_second() > 0);
    }

    #[test]
    fn all_traffic_after_a_reset_is_counted() {
        let mut debt = Debt::default();
        let mut count = |restarts, tokens| {
            debt.count(NODE, counted(restarts, tokens), EVERYTHING, Nanos(1));
            debt.current.admitted
        };
        assert_eq!(count(0, 100), 0, "the start is unknown");
        assert_eq!(count(0, 120), 20);
        assert_eq!(count(0, 115), 20, "the prediction was higher");
        assert_eq!(count(0, 125), 25);
        assert_eq!(
            count(1, 50),
            75,
            "even if the value is close to the earlier counter"
        );
        assert_eq!(count(0, 10), 75, "another meter");
        assert_eq!(count(0, 11), 76);
    }

    #[test]
    fn a_nodes_debt_is_capped_by_its_grants() {
        const SECOND: u64 = 1_000_000_000;
        let had = Amount {
            rate: UnitsPerSecond(1_000),
            burst: Units(100),
        };
        let mut debt = Debt::default();
        let mut owed = |second: u64, tokens: u64, envelope: Amount| {
            debt.count(NODE, counted(0, tokens), envelope, Nanos(second * SECOND));
            debt.current.admitted
        };
        assert_eq!(owed(1, 0, had), 0);
        // Its full rate for a long time: all traffic is accepted.
        for second in 2..100 {
            assert_eq!(
                owed(second, (second - 1) * 1_000, had),
                u128::from(second - 1) * 1_000
            );
        }
        let before = 98_000;
        // Two impossible reports.
        let once = owed(100, u64::MAX / 2, had);
        let later = u128::from(LATE_REPORT_SECONDS) * 1_000;
        assert!(once <= before + later + 100 + 1_016, "{once}");
        let again = owed(101, u64::MAX, had);
        assert!(again <= once + 1_016, "{again}");
        // A withdrawn grant counts until the withdrawal.
        let more = owed(102, u64::MAX, Amount::ZERO);
        assert_eq!(more, again, "the counter is at its maximum");
    }

    #[test]
    fn changed_units_reset_the_debt_to_the_maximum() {
        let (coarse, fine) = (elastic(1_000), elastic(900));
        assert_ne!(coarse.scale, fine.scale);
        let mut debts = Debts::default();
        debts.follow([&coarse].into_iter());
        let debt = |debts: &Debts| debts.limits[&coarse.id].clone();
        assert_eq!(debt(&debts).level, 0, "new limit");
        debts.limits.get_mut(&coarse.id).unwrap().level = 7;
        debts.follow([&coarse].into_iter());
        assert_eq!(debt(&debts).level, 7);
        debts.follow([&fine].into_iter());
        assert_eq!(debt(&debts).level, u128::from(fine.budget.burst.0));
        let mut after = debt(&debts);
        after.settle(&fine, Nanos(1));
        let due = after.due(&fine, Duration::from_millis(100));
        assert!(due.0 > 0, "the debt is held back");
    }
}
