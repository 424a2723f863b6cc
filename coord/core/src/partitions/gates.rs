//! The gates that report to the leader, and the ends of their leases.

use alloc::{collections::BTreeMap, vec::Vec};
use core::time::Duration;

use weir_model::{
    Nanos, NodeId,
    health::GateHealth,
    partition::{Gate, GateId, GatePhase, GateReport, HostVerdict, Row, StoreId, Table, Version},
};

use super::accusations::Accusations;
use crate::{
    rules::{Mutation, Rules},
    timing::Timing,
    voters::Zone,
};

/// Maximum number of gates, ended ones included. Further ones get no lease.
const MAX_GATES: usize = 16_384;
/// Minimum time over which requests are counted for the placement.
const MIN_WINDOW: Duration = Duration::from_millis(500);
/// Requests that a window needs if they all arrive at one gate.
const REQUESTS_AT_ONE_GATE: u64 = 20;
/// Requests that it needs for each further gate. The shares of fewer requests differ by chance.
const REQUESTS_PER_GATE: u64 = 100;

/// The leader's state of all gates.
///
/// Invariant: no gate has a lease after the later of its `lease_end` and `inherited_end`.
#[derive(Clone, Debug, Default, Hash)]
pub(super) struct Gates {
    pub(super) all: BTreeMap<GateId, GateState>,
    /// The end of the leases of earlier terms.
    pub(super) inherited_end: Nanos,
    window_start: Nanos,
    /// True if a list of unreached gates has changed since the last tick.
    has_new_reach: bool,
    pub(super) rules: Rules,
}

/// The facts about a gate's host that decide about its partitions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct HostFacts {
    /// True if the host is drained.
    pub is_drained: bool,
    /// Its zone, if it has one.
    pub zone: Option<Zone>,
    /// The result of its comparison with other hosts.
    pub verdict: HostVerdict,
    /// True if more of its responses were late than chance explains, but too few for a verdict.
    pub is_suspect: bool,
}

/// The leader's state of one gate.
#[derive(Clone, Debug, Hash)]
pub(super) struct GateState {
    pub(super) gate: Gate,
    /// The timestamp of its latest report, and the time of its arrival.
    at: Nanos,
    received_at: Nanos,
    first_received_at: Nanos,
    unix_s: u64,
    pub(super) table: Version,
    pub(super) phase: GatePhase,
    pub(super) has_disk: bool,
    health: GateHealth,
    /// The facts about its host at the latest report.
    pub(super) host: HostFacts,
    pub(super) accusations: Accusations,
    /// True if it gets no lease until its backups have its partitions. A hand-over would stall on its lossy links.
    is_evicted: bool,
    /// The gates to which it has no direct link.
    pub(super) unreached: Vec<GateId>,
    /// True if it is outside the largest group of gates that reach each other.
    pub(super) is_cut_off: bool,
    /// True if it has received a message within the last lease. Otherwise it gets no lease: a gate that only sends
    /// would keep its partitions for ever.
    is_reached: bool,
    /// The arrival of the report that its process has ended.
    ended_at: Option<Nanos>,
    lease_end: Nanos,
    /// The start and the length of its lease in the latest proposal, until they are sent.
    pub(super) proposed: Option<(Nanos, Duration)>,
    requests: u64,
    window_requests: u32,
    /// Its requests in the last window.
    pub(super) load: u32,
    /// True from the time when it owns far more than its part until it owns no more than that.
    pub(super) is_shedding: bool,
    /// Its standing at the last tick; `None` unless it was live.
    pub(super) standing: Option<Eligibility>,
}

/// The properties of a live gate that decide whether it gets partitions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct Eligibility {
    pub(super) phase: GatePhase,
    pub(super) has_disk: bool,
    pub(super) is_sick: bool,
    pub(super) is_recovering: bool,
    pub(super) is_drained: bool,
    pub(super) zone: Option<Zone>,
}

/// The result of a tick.
#[derive(Default)]
pub(super) struct Census {
    /// The number of gates that may decide about requests.
    pub(super) running: u32,
    /// True if some gate can take partitions.
    pub(super) has_successor: bool,
    /// True if a standing, the loads or the links between gates have changed.
    pub(super) has_news: bool,
}

/// One gate, for operators.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct GateView {
    /// The gate.
    pub gate: Gate,
    /// Its phase.
    pub phase: GatePhase,
    /// True if it reports, and receives leases.
    pub is_live: bool,
    /// False while it cannot write its state directory.
    pub has_disk: bool,
    /// Its further condition.
    pub health: GateHealth,
    /// True if it is outside the largest group of gates that reach each other, so that its partitions move there.
    pub is_cut_off: bool,
    /// The number of partitions that it counts.
    pub partitions: u32,
    /// The number of partitions of which it is the backup.
    pub backups: u32,
    /// The number of its partitions that lack counters, so that strict limits refuse requests.
    pub incomplete: u32,
}

impl GateView {
    /// Returns the view of a gate that does not report, without partitions.
    pub(super) fn silent(gate: Gate) -> Self {
        Self {
            gate,
            phase: GatePhase::Serving,
            is_live: false,
            has_disk: true,
            health: GateHealth::default(),
            is_cut_off: false,
            partitions: 0,
            backups: 0,
            incomplete: 0,
        }
    }
}

impl Gates {
    pub(super) fn new(rules: Rules) -> Self {
        Self {
            rules,
            ..Self::default()
        }
    }

    /// Stores a report. Returns false if it is outdated, or claims a gate of another host.
    pub(super) fn record(
        &mut self,
        report: &GateReport,
        host: HostFacts,
        timing: Timing,
        now: Nanos,
    ) -> bool {
        let is_full = self.all.len() >= MAX_GATES;
        let state = match self.all.get_mut(&report.gate.id) {
            Some(state) if state.gate.node == report.gate.node && state.at <= report.at => state,
            None if !is_full => {
                let state = GateState::new(report, now);
                self.all.entry(report.gate.id).or_insert(state)
            }
            _ => return false,
        };
        let added = u32::try_from(report.requests.saturating_sub(state.requests));
        state.window_requests = state
            .window_requests
            .saturating_add(added.unwrap_or(u32::MAX));
        state.requests = report.requests;
        state.at = report.at;
        state.received_at = now;
        state.unix_s = report.unix_s;
        state.table = report.table;
        state.phase = report.phase;
        state.has_disk = report.has_disk;
        state.health = report.health;
        state.host = host;
        state.accusations.record(report);
        if state.unreached != report.unreached {
            state.unreached.clone_from(&report.unreached);
            self.has_new_reach = true;
        }
        let since_answer = report.answered.map(|answered| report.at - answered);
        state.is_reached = since_answer.is_some_and(|since| since < timing.lease);
        true
    }

    /// Gives all gates the time to confirm a message again, since there was none to send before the first table.
    pub(super) fn treat_as_new(&mut self, now: Nanos) {
        for state in self.all.values_mut() {
            state.first_received_at = now;
        }
    }

    /// Records that a gate's process has ended. Returns true if that is new.
    pub(super) fn record_end(&mut self, node: NodeId, gate: GateId, now: Nanos) -> bool {
        let state = self.all.get_mut(&gate);
        let state = state.filter(|state| state.gate.node == node && state.ended_at.is_none());
        state.map(|state| state.ended_at = Some(now)).is_some()
    }

    /// Notes the leases of a new proposal. Rule 5, *anchor*, applies to them as to grants.
    pub(super) fn propose(&mut self, timing: Timing, now: Nanos) {
        for state in self.all.values_mut() {
            state.proposed = state.is_reporting(timing, now).then(|| {
                if state.is_live(timing, now) {
                    state.lease_end = state.received_at + timing.lease_expiry_wait();
                    (state.at, timing.lease)
                } else {
                    (state.at, Duration::ZERO)
                }
            });
        }
    }

    /// Returns the state of a gate that reports and receives leases.
    pub(super) fn live(&self, gate: GateId, timing: Timing, now: Nanos) -> Option<&GateState> {
        let state = self.all.get(&gate);
        state.filter(|state| state.is_live(timing, now))
    }

    /// Returns true if a running gate has this file, and can get the row that asks for it.
    pub(super) fn can_send(&self, store: StoreId, timing: Timing, now: Nanos) -> bool {
        let runs = |state: &GateState| state.is_live(timing, now) || state.is_new(timing, now);
        let mut all = self.all.values();
        !self.rules.breaks(Mutation::SecondFileIgnored)
            && all.any(|state| state.gate.store == store && runs(state))
    }

    /// Returns true if a gate has reported since the end of another one's process, or if that has not ended.
    pub(super) fn has_outlived(&self, survivor: &GateState, other: GateId) -> bool {
        let ended_at = self.all.get(&other).and_then(|state| state.ended_at);
        ended_at <= Some(survivor.received_at)
    }

    /// Returns true if a gate cannot count now, and gets no new lease.
    pub(super) fn is_gone(&self, gate: GateId, timing: Timing, now: Nanos) -> bool {
        let is_inherited = now < self.inherited_end;
        self.all.get(&gate).map_or(!is_inherited, |state| {
            state.has_stopped()
                || !(is_inherited
                    || (now < state.lease_end
                        && !self.rules.breaks(Mutation::AppointBeforeRelease))
                    || state.is_live(timing, now)
                    || state.is_new(timing, now))
        })
    }

    /// Returns true if some gate may have a lease, and an older table than this one of the present term.
    pub(super) fn may_count_before(&self, version: Version, now: Nanos) -> bool {
        now < self.inherited_end
            || self.all.values().any(|state| {
                let is_current = state.table.term == version.term && state.table >= version;
                now < state.lease_end && !is_current && !state.has_stopped()
            })
    }

    /// Ends the leases of the gates on lossy hosts while they may count a partition, if a healthy gate can take it.
    pub(super) fn evict_lossy(&mut self, table: &Table, timing: Timing, now: Nanos) {
        let can_take = |state: &GateState| {
            state.is_live(timing, now) && !state.is_sick() && state.phase == GatePhase::Serving
        };
        let has_successor = self.all.values().any(can_take);
        for (gate, state) in &mut self.all {
            let counts = |row: &Row| {
                row.owner.id == *gate
                    || (row.is_moving && row.backup.is_some_and(|one| one.gate.id == *gate))
            };
            state.is_evicted = state.host.verdict.is_lossy
                && has_successor
                && table.rows.iter().any(|(_, row)| counts(row));
        }
    }

    /// Removes gates that have been silent for longer than any lease, and renews standings and loads.
    pub(super) fn tick(&mut self, timing: Timing, now: Nanos) -> Census {
        let kept = timing.lease_expiry_wait() * 2;
        let (mut total, mut active, mut census) = (0, 0, Census::default());
        census.has_news = core::mem::take(&mut self.has_new_reach);
        self.all.retain(|_, state| {
            total += u64::from(state.window_requests);
            active += u64::from(state.window_requests > 0);
            let standing = state.is_live(timing, now).then_some(Eligibility {
                phase: state.phase,
                has_disk: state.has_disk,
                is_sick: state.is_sick(),
                is_recovering: state.health.is_recovering,
                is_drained: state.host.is_drained,
                zone: state.host.zone,
            });
            census.running += u32::from(state.runs(timing, now));
            census.has_successor |= standing.is_some() && state.phase == GatePhase::Serving;
            census.has_news |= core::mem::replace(&mut state.standing, standing) != standing;
            now < state.received_at + kept
        });
        let needed = REQUESTS_AT_ONE_GATE + REQUESTS_PER_GATE * active.saturating_sub(1);
        if now - self.window_start >= MIN_WINDOW && total >= needed {
            (self.window_start, census.has_news) = (now, true);
            for state in self.all.values_mut() {
                state.load = core::mem::take(&mut state.window_requests);
            }
        }
        census
    }
}

impl GateState {
    fn new(report: &GateReport, now: Nanos) -> Self {
        Self {
            gate: report.gate,
            at: report.at,
            received_at: now,
            first_received_at: now,
            unix_s: report.unix_s,
            table: report.table,
            phase: report.phase,
            has_disk: report.has_disk,
            health: report.health,
            host: HostFacts::default(),
            accusations: Accusations::default(),
            is_evicted: false,
            unreached: Vec::new(),
            is_cut_off: false,
            is_reached: false,
            ended_at: None,
            lease_end: Nanos::ZERO,
            proposed: None,
            requests: report.requests,
            window_requests: 0,
            load: 0,
            is_shedding: false,
            standing: None,
        }
    }

    pub(super) fn is_reporting(&self, timing: Timing, now: Nanos) -> bool {
        self.ended_at.is_none() && now - self.received_at <= timing.max_report_age()
    }

    pub(super) fn is_live(&self, timing: Timing, now: Nanos) -> bool {
        self.is_reporting(timing, now) && self.is_reached && !self.is_evicted && !self.has_stopped()
    }

    /// Returns true if its partitions would serve worse than those of other gates.
    pub(super) const fn is_sick(&self) -> bool {
        let verdict = self.host.verdict;
        !self.has_disk || self.health.has_slow_disk || verdict.is_lossy || verdict.has_wrong_clock
    }

    /// Returns true if it reports, and has not had the time to confirm a message.
    pub(super) fn is_new(&self, timing: Timing, now: Nanos) -> bool {
        let is_young = now - self.first_received_at < timing.lease / 2;
        is_young && self.is_reporting(timing, now) && !self.has_stopped()
    }

    /// Returns true if it may still decide about requests.
    pub(super) fn runs(&self, timing: Timing, now: Nanos) -> bool {
        self.ended_at.is_none() && (now < self.lease_end || self.is_reporting(timing, now))
    }

    pub(super) fn view(&self, timing: Timing, now: Nanos) -> GateView {
        GateView {
            phase: self.phase,
            is_live: self.is_live(timing, now),
            has_disk: self.has_disk,
            health: self.health,
            is_cut_off: self.is_cut_off,
            ..GateView::silent(self.gate)
        }
    }

    pub(super) fn has_stopped(&self) -> bool {
        self.ended_at.is_some() || self.phase == GatePhase::Retired
    }

    /// Returns an upper bound for its wall clock, in seconds since the Unix epoch.
    pub(super) fn unix_s(&self, now: Nanos) -> u64 {
        // Its report was rounded down, and has waited for its node's tick.
        let age_s = (now - self.received_at).as_secs();
        self.unix_s.saturating_add(age_s).saturating_add(2)
    }
}
