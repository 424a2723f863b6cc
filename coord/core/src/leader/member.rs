//! The leader's state of one member in this term.

use alloc::{collections::BTreeMap, vec::Vec};
use core::time::Duration;

use weir_model::{
    Amount, Generation, Incarnation, Limit, LimitId, Nanos, PolicyVersion,
    message::{LimitReport, ListReport, Report, Timestamp},
};

use super::{health::Condition, rows::LatestRows};
use crate::{
    demand::Meter,
    ledger::{LimitSlot, NodeSlot},
    record::MemberRecord,
    slots::Cached,
    timing::Timing,
};

/// The state of one member.
#[derive(Clone, Debug, Hash)]
pub(crate) struct MemberState {
    /// The index of its account in the ledger.
    pub(crate) slot: NodeSlot,
    /// Its roster record, with floors ordered by limit.
    pub(crate) record: MemberRecord,
    /// The requested value of `is_drained` in the roster, if it differs.
    pub(crate) wants_drained: Option<bool>,
    pub(crate) last_report: Option<LastReport>,
    /// The state of the prefix lists on the member.
    pub(crate) lists: Vec<ListReport>,
    /// See [`Report::has_open_interface`].
    pub(crate) has_open_interface: bool,
    /// The delay of its responses, and its clock.
    pub(crate) condition: Cached<Condition>,
    /// The latest proposal that this incarnation acknowledged, and the time of the acknowledgement.
    pub(crate) acknowledged: Option<(Generation, Nanos)>,
    pub(crate) committed: Generation,
    /// True if it is a voter whose daemon is stopping, and no other member can or has to take its vote.
    pub(crate) may_stop: bool,
    /// A time by which its membership lease has ended.
    pub(crate) membership_end: Nanos,
    /// The time of its latest report, or since which this leader waits for one.
    pub(crate) heard_at: Nanos,
    /// The latest proposal whose plan included it. A voter gets the others too, without shares.
    pub(crate) planned: Generation,
    /// The start of the lease of the latest proposal.
    pub(crate) anchor: Option<LeaseStart>,
    /// The time of the first proposal since its last answer.
    pub(crate) unanswered_since: Option<Nanos>,
    /// Its counters of leased limits and hot keys, indexed by slot.
    counts: Vec<Count>,
    /// Its counters of other limits.
    pub(crate) other_counts: BTreeMap<LimitId, Count>,
    /// The complete rows of the latest proposal; `None` if they have to be read from the ledger.
    pub(crate) rows: Cached<Option<LatestRows>>,
    /// True if the roster reserves all floors of the policy for it; `None` if that has to be
    /// checked.
    pub(crate) has_floors: Cached<Option<bool>>,
    /// True if its floors may have to change.
    pub(crate) needs_review: Cached<bool>,
}

/// The start of a node's lease by a proposal (rule 5, *anchor*).
#[derive(Clone, Copy, Debug, Hash)]
pub(crate) struct LeaseStart {
    /// The proposal.
    pub(crate) generation: Generation,
    /// The node's latest timestamp when the proposal was made.
    pub(crate) timestamp: Timestamp,
    /// The time at which the leader received that timestamp.
    pub(crate) received_at: Nanos,
}

/// The counters and the reported grant of one limit on one member. They fit two cache lines.
#[derive(Clone, Debug, Default, Hash)]
#[repr(align(64))]
pub(crate) struct Count {
    pub(crate) meter: Meter,
    pub(crate) held: GrantView,
}

/// The header of the latest report.
#[derive(Clone, Copy, Debug, Hash)]
pub(crate) struct LastReport {
    pub(crate) timestamp: Timestamp,
    pub(crate) at: Nanos,
    pub(crate) policy: PolicyVersion,
    pub(crate) prepared: PolicyVersion,
    pub(crate) abstains: bool,
    pub(crate) is_stopping: bool,
}

/// Returns true if a message is a late one of an earlier incarnation. `latest` is the node's latest timestamp, with
/// the time of its arrival.
///
/// Incarnations grow, except after ZooKeeper has lost data. So a lower one counts once the higher one is silent.
pub(crate) fn is_superseded(
    incarnation: Incarnation,
    (latest, arrived): (Timestamp, Nanos),
    timing: Timing,
    now: Nanos,
) -> bool {
    incarnation < latest.incarnation && now - arrived <= timing.max_report_age()
}

impl Count {
    /// Records a row of a report. `previous_report` is the time of the previous report, if that may have left
    /// out this limit.
    pub(crate) fn observe(
        &mut self,
        previous_report: Option<Nanos>,
        report: &Report,
        counted: &LimitReport,
        limit: &Limit,
    ) {
        let at = report.timestamp.at;
        self.meter
            .observe_after(previous_report, at, counted, limit.scale);
        self.held = GrantView {
            amount: counted.held,
            lease_left: counted.expires - report.timestamp.at,
        };
    }
}

impl LastReport {
    /// Copies the header of a report that arrives now.
    pub(crate) const fn new(report: &Report, now: Nanos) -> Self {
        Self {
            timestamp: report.timestamp,
            at: now,
            policy: report.policy,
            prepared: report.prepared,
            abstains: report.abstains,
            is_stopping: report.is_stopping,
        }
    }

    /// Returns true if a report continues this one: same incarnation, and sent at most `within`
    /// later. The sender that omits rows ([`crate::report_filter`]) applies the same condition with the same
    /// clock.
    pub(crate) fn precedes(&self, report: &Report, within: Duration) -> bool {
        report.timestamp.incarnation == self.timestamp.incarnation
            && report.timestamp.at - self.timestamp.at <= within
    }

    /// Returns true if the node enforces a policy or has prepared it.
    pub(crate) fn has(&self, policy: PolicyVersion) -> bool {
        self.policy == policy || self.prepared == policy
    }
}

impl MemberState {
    pub(crate) fn new(mut record: MemberRecord, slot: NodeSlot) -> Self {
        record.floors.sort_unstable_by_key(|floor| floor.limit);
        Self {
            slot,
            record,
            wants_drained: None,
            last_report: None,
            lists: Vec::new(),
            has_open_interface: false,
            condition: Cached::new(Condition::default()),
            acknowledged: None,
            committed: Generation(0),
            may_stop: false,
            membership_end: Nanos::NEVER,
            heard_at: Nanos::ZERO,
            planned: Generation(0),
            anchor: None,
            unanswered_since: None,
            counts: Vec::new(),
            other_counts: BTreeMap::new(),
            rows: Cached::new(None),
            has_floors: Cached::new(None),
            needs_review: Cached::new(true),
        }
    }

    /// Returns the counters of a leased limit or hot key.
    pub(crate) fn count(&self, limit: LimitSlot) -> Option<&Count> {
        self.counts.get(limit.index())
    }

    /// Reads a word of each cache line of a limit's counters, for prefetching.
    pub(crate) fn hint(&self, limit: LimitSlot) -> u64 {
        self.count(limit).map_or(0, |Count { meter, held }| {
            let last = meter.last_at().map_or(0, |at| at.0);
            last ^ meter.rates().demand.0 ^ held.amount.rate.0
        })
    }

    pub(crate) fn count_mut(&mut self, limit: LimitSlot) -> &mut Count {
        let index = limit.index();
        if index >= self.counts.len() {
            self.counts.resize_with(index + 1, Count::default);
        }
        &mut self.counts[index]
    }

    /// Resets the counters in a slot that now belongs to another limit.
    pub(crate) fn forget_count(&mut self, limit: LimitSlot) {
        if let Some(count) = self.counts.get_mut(limit.index()) {
            *count = Count::default();
        }
    }

    /// Returns the floor that the roster reserves, like [`MemberRecord::floor`], in O(log n).
    pub(crate) fn floor(&self, limit: &Limit) -> Amount {
        let floors = &self.record.floors;
        let found = floors.binary_search_by_key(&limit.id, |floor| floor.limit);
        found.map_or(Amount::ZERO, |index| {
            let floor = floors[index];
            floor.amount.rescaled_down(floor.scale, limit.scale)
        })
    }

    /// Returns true if a report is of another machine with this identity, while the earlier one may hold grants. Both
    /// would spend one share.
    pub(crate) fn is_held_elsewhere(&self, report: &Report, timing: Timing, now: Nanos) -> bool {
        let (known, reported) = (self.condition.health.machine, report.health.machine);
        known != reported
            && known != 0
            && reported != 0
            && now - self.heard_at < timing.lease_expiry_wait()
    }

    /// Resets the state for a new incarnation, which may have lost what the earlier one
    /// acknowledged.
    pub(crate) fn start_incarnation(&mut self) {
        self.acknowledged = None;
        self.committed = Generation(0);
        self.may_stop = false;
        self.anchor = None;
        self.unanswered_since = None;
        *self.condition = Condition::default();
    }
}

/// A grant in a node's kernel, as the node reported it.
#[derive(Clone, Copy, Debug, Default, Hash)]
pub struct GrantView {
    /// The amount in effect.
    pub amount: Amount,
    /// The rest of the lease: zero for a node on its floor, and 584 years for one that never had a
    /// grant.
    pub lease_left: Duration,
}
