//! The daemon's metrics in Prometheus' format. `docs/reference/metrics.md` lists all names.

use std::{collections::HashMap, time::Duration};

use weir_abi::Tally;
use weir_coord::registry::Discovered;
use weir_coord_core::follower::{Follower, Grant};
use weir_experiment::Report;
use weir_loader::{Condition, Counters, InterfaceState, LimitCount};
use weir_model::{
    Limit, LimitId, Nanos, Policy,
    experiment::Record,
    exposition::{Exposition, Kind},
    health::write_followed_files,
    policy::{Mode, OnExpiry, Promise},
};
use weir_proto::admin::v1;
use weir_system::rejections;

use super::{gateway_metrics, leader::LeaderView, view::View};
use crate::{
    attachment::Attachments,
    daemon::{
        bans::BanMetrics, known::KnownMetrics, offenders::OffenderCounts, outages::OutageCounts,
    },
    regions::portions::borrowed_ratio,
};

/// The upper bounds of the histogram of ticks, in seconds. They reach 200 ms, since a tick that takes longer
/// than the period delays the next one.
const TICK_BOUNDS: [f64; 12] = [
    0.0001, 0.0002, 0.0004, 0.0008, 0.0016, 0.0032, 0.0064, 0.0128, 0.0256, 0.0512, 0.1024, 0.2048,
];

/// A histogram of how long ticks take.
#[derive(Clone, Default)]
pub(in crate::daemon) struct TickTimes {
    /// The ticks for each of [`TICK_BOUNDS`], and the slower ones.
    counts: [u64; TICK_BOUNDS.len() + 1],
    total_seconds: f64,
}

impl TickTimes {
    /// Records the duration of a tick.
    pub(in crate::daemon) fn observe(&mut self, duration: Duration) {
        let seconds = duration.as_secs_f64();
        self.counts[TICK_BOUNDS.partition_point(|&bound| bound < seconds)] += 1;
        self.total_seconds += seconds;
    }

    fn write(&self, text: &mut Exposition) {
        let mut durations = text.histogram(
            "weir_tick_duration_seconds",
            "Time from a tick until its report and its proposals are handed over, in seconds.",
            &TICK_BOUNDS,
        );
        durations.sample(&[], &self.counts, self.total_seconds);
    }
}

impl View<'_> {
    /// Returns the time between two reports of this node.
    pub(in crate::daemon) fn tick_period(&self) -> Duration {
        let follower = self.enforcement.follower();
        let lengthened = follower.and_then(Follower::report_period);
        lengthened.unwrap_or(self.node_info.timing.tick)
    }
}

/// The values of all metrics at one moment. With tens of thousands of limits, writing the text takes longer
/// than a tick may wait, so it is written on another thread.
pub(super) struct Snapshot {
    policy: Policy,
    counters: Option<Counters>,
    /// The grants of limits with a lease.
    held: HashMap<LimitId, Grant>,
    at: Nanos,
    /// The slots of the table of keys, and the part in use; `None` without interfaces.
    key_table: Option<(u32, f64)>,
    leader: Option<LeaderView>,
    status: v1::StatusReply,
    /// Each interface's name and mode, and true if limits are enforced there.
    interfaces: Vec<InterfaceState>,
    /// Number of further ways in which packets reach the host without limits.
    interface_problems: usize,
    ticks: TickTimes,
    tick_period: Duration,
    outages: OutageCounts,
    clock_error: f64,
    discovered: Discovered,
    experiments: Vec<(Record, Option<Report>)>,
    offenders: OffenderCounts,
    bans: BanMetrics,
    known: KnownMetrics,
    lists: Vec<v1::PrefixList>,
}

impl Snapshot {
    /// Takes the values.
    pub(super) fn take(
        view: &View<'_>,
        attachments: &Attachments,
        (ticks, outages): (&TickTimes, OutageCounts),
        discovered: Discovered,
        experiments: Vec<(Record, Option<Report>)>,
    ) -> Self {
        let enforcement = view.enforcement;
        let dataplane = enforcement.dataplane();
        let leader = view.leader();
        let leased = view
            .policy()
            .limits
            .iter()
            .filter(|limit| limit.is_leased());
        Self {
            policy: view.policy().clone(),
            counters: dataplane.and_then(|maps| maps.counters().ok()),
            held: leased
                .map(|limit| (limit.id, enforcement.held_of(limit)))
                .collect(),
            at: weir_loader::now(),
            key_table: dataplane.map(|maps| (maps.key_slots(), maps.key_load())),
            status: view.status_with(leader.as_ref()),
            leader,
            interfaces: attachments.states(),
            interface_problems: attachments.problems().len(),
            ticks: ticks.clone(),
            tick_period: view.tick_period(),
            outages,
            clock_error: view.clock.error(),
            discovered,
            experiments,
            offenders: view.bans.offenders().counts(weir_loader::now()),
            bans: view.bans.metrics(),
            known: enforcement.known().metrics(),
            lists: view.lists(enforcement.lists().report()),
        }
    }

    /// Returns all metrics in Prometheus' text format.
    pub(super) fn text(self) -> String {
        let mut text = Exposition::with_units();
        if let Some(counters) = &self.counters {
            self.packets(counters, &mut text);
            self.known.write(&self.policy, counters, &mut text);
        }
        if let Some(key_table) = self.key_table {
            Self::table(key_table, &mut text);
            self.grants(&mut text);
            let counters = self.counters.as_ref();
            let dropped = counters.map(|counters| counters.totals.offender_packets);
            gateway_metrics::offenders(self.offenders, dropped, &mut text);
        }
        self.bans.write(&mut text);
        gateway_metrics::registries(&self.discovered, &mut text);
        weir_experiment::metrics::add(&self.experiments, &mut text);
        self.fleet(&mut text);
        self.protocol(&mut text);
        self.hooks(&mut text);
        self.health(&mut text);
        self.ticks.write(&mut text);
        text.into_text()
    }

    fn health(&self, text: &mut Exposition) {
        weir_tls::write_certificate_ends(text);
        let lists = self
            .lists
            .iter()
            .map(|list| (list.path.clone(), list.has_fault));
        write_followed_files(&rejections::followed().chain(lists).collect(), text);
        let help = "Log lines that were lost because standard error took none.";
        text.family("weir_log_lines_lost_total", Kind::Counter, help)
            .sample(&[], weir_logs::lost_lines());
        if self.leader.is_none() {
            return;
        }
        let members = || {
            self.status
                .members
                .iter()
                .filter_map(|member| Some((member.node.as_ref()?.name.as_str(), member)))
        };
        let mut offsets = text.family(
            "weir_clock_offset_seconds",
            Kind::Gauge,
            "Difference of a member's wall clock from the median, in seconds. Leader only, with three members or more.",
        );
        for (name, member) in members() {
            if let Some(offset_ms) = member.clock_offset_ms {
                offsets.sample(&[("member", name)], offset_ms as f64 / 1e3);
            }
        }
        text.gauge(
            "weir_sick_members",
            "Members that are silent or work badly; `weir status` names them. Leader only.",
            members()
                .filter(|(_, member)| {
                    member
                        .ailments()
                        .any(|ailment| ailment != v1::Ailment::RejectedFile)
                })
                .count(),
        );
    }

    fn hooks(&self, text: &mut Exposition) {
        let is_protected = |state: &InterfaceState| state.condition == Condition::Protected;
        let mut attached = text.family(
            "weir_xdp_attached",
            Kind::Gauge,
            "1 while the program is attached to the interface.",
        );
        for state in &self.interfaces {
            let labels = [("iface", state.name.as_str()), ("mode", state.hook.name())];
            attached.sample(&labels, u8::from(is_protected(state)));
        }
        let mut hooks = text.family(
            "weir_interface_hook",
            Kind::Gauge,
            "1 for the hook that the packets of an interface pass: native, tc, generic or none.",
        );
        for state in &self.interfaces {
            let hook = if is_protected(state) {
                state.hook.name()
            } else {
                "none"
            };
            hooks.sample(&[("hook", hook), ("iface", state.name.as_str())], 1_u8);
        }
        let open = self.interfaces.iter().filter(|state| !is_protected(state));
        let mut unprotected = text.family(
            "weir_unprotected_interfaces",
            Kind::Gauge,
            "Interfaces without a hook, bonds with a hook on only some members, and 1 if no default route exists.",
        );
        unprotected.sample(&[], (open.count() + self.interface_problems) as u64);
    }

    fn packets(&self, counters: &Counters, text: &mut Exposition) {
        type Number = fn(Tally) -> u64;
        let families: [(_, _, Number); 2] = [
            (
                "weir_packets_total",
                "Packets by limit, verdict and reason; limit is empty if no limit applied.",
                |tally| tally.packets,
            ),
            (
                "weir_bytes_total",
                "Bytes of frames by limit, verdict and reason, without check sequence.",
                |tally| tally.bytes,
            ),
        ];
        for (name, help, number) in families {
            let mut family = text.family(name, Kind::Counter, help);
            let mut row = |limit, verdict, reason, tally| {
                let labels = [("limit", limit), ("reason", reason), ("verdict", verdict)];
                family.sample(&labels, number(tally));
            };
            for (limit, counted) in self.counted(counters) {
                for (verdict, reason, counted) in counted.by_verdict() {
                    let tally = Tally {
                        packets: counted.packets,
                        bytes: counted.bytes,
                    };
                    if tally.packets > 0 || can_have(limit, reason) {
                        row(&limit.name, verdict, reason, tally);
                    }
                }
            }
            for (verdict, reason, tally) in counters.unlimited() {
                row("", verdict, reason, tally);
            }
        }
        let mut pressure = text.family(
            "weir_table_pressure_total",
            Kind::Counter,
            "Packets whose key had to share a slot of the table of keys, by limit.",
        );
        for (limit, counted) in self.counted(counters) {
            if limit.per.is_some() {
                pressure.sample(&[("limit", &limit.name)], counted.counters.table_pressure);
            }
        }
        let mut lost = text.family(
            "weir_events_lost_total",
            Kind::Counter,
            "Packet samples lost because the ring buffer was full. No packets were lost.",
        );
        lost.sample(&[], counters.totals.events_lost);
    }

    fn counted<'s>(
        &'s self,
        counters: &'s Counters,
    ) -> impl Iterator<Item = (&'s Limit, &'s LimitCount)> {
        let counted = counters.limits.iter();
        counted.filter_map(|counted| Some((self.policy.limit(counted.limit)?, counted)))
    }

    fn table((slots, load): (u32, f64), text: &mut Exposition) {
        text.gauge("weir_table_slots", "Slots of the table of keys.", slots);
        text.gauge(
            "weir_table_load_ratio",
            "Estimated part of the slots of the table of keys that are in use.",
            load,
        );
    }

    fn grants(&self, text: &mut Exposition) {
        let mut rate = text.family(
            "weir_grant_rate",
            Kind::Gauge,
            "Rate that this node may admit of a limit now, in tokens per second.",
        );
        for limit in &self.policy.limits {
            let now = match self.held.get(&limit.id) {
                Some(held) => held.effective(self.at).rate,
                None if limit.promise == Promise::Local && limit.per.is_none() => limit.budget.rate,
                None => continue,
            };
            let now = limit.scale.tokens_per_second(now);
            rate.sample(&[("limit", &limit.name)], now);
        }
        let mut lease = text.family(
            "weir_lease_remaining_seconds",
            Kind::Gauge,
            "Time until this node falls to its floor of a limit; 0 if it has.",
        );
        for limit in &self.policy.limits {
            let Some(held) = self.held.get(&limit.id) else {
                continue;
            };
            let left = match held.expires {
                Nanos::NEVER => Duration::ZERO,
                expires => expires - self.at,
            };
            lease.sample(&[("limit", &limit.name)], left.as_secs_f64());
        }
        let mut kept = text.family(
            "weir_on_kept_share",
            Kind::Gauge,
            "1 while this node goes on with its kept share of a limit with `keep`.",
        );
        for limit in self.policy.limits.iter().filter(|limit| limit.is_kept()) {
            if let Some(held) = self.held.get(&limit.id) {
                let lacks_grant = held.expires <= self.at || held.expires == Nanos::NEVER;
                kept.sample(
                    &[("limit", &limit.name)],
                    u8::from(lacks_grant && held.floor.rate > limit.floor.rate),
                );
            }
        }
    }

    fn fleet(&self, text: &mut Exposition) {
        let mut budget = text.family(
            "weir_fleet_budget",
            Kind::Gauge,
            "Rate that the fleet may admit of a limit, in tokens per second.",
        );
        for limit in &self.policy.limits {
            let rate = limit.scale.tokens_per_second(limit.budget.rate);
            budget.sample(&[("limit", &limit.name)], rate);
        }
        let Some(leader) = &self.leader else { return };
        let limits = || self.policy.limits.iter().zip(&self.status.limits);
        let mut admitted = text.family(
            "weir_fleet_admitted_rate",
            Kind::Gauge,
            "Rate that the fleet admitted of a limit in the last tick, in tokens per second. Leader only.",
        );
        for (limit, status) in limits() {
            admitted.sample(&[("limit", &limit.name)], status.admitted_rate);
        }
        let mut excess = text.family(
            "weir_promise_excess_ratio",
            Kind::Gauge,
            "Ratio by which the members' upper bounds exceed the budget of a limit. Leader only.",
        );
        let envelopes = envelope_rates(leader);
        for (limit, _) in limits() {
            excess.sample(
                &[("limit", &limit.name)],
                excess_ratio(limit, leader, &envelopes),
            );
        }
        if !leader.borrowed.is_empty() {
            let mut borrowed = text.family(
                "weir_limit_borrowed_ratio",
                Kind::Gauge,
                "Part of a worldwide limit's rate that other regions have lent to this one. Leader only.",
            );
            for (limit, _) in limits() {
                if let Some(ratio) = borrowed_ratio(limit, leader.borrowed_of(limit)) {
                    borrowed.sample(&[("limit", &limit.name)], ratio);
                }
            }
        }
        let mut on_floor = text.family(
            "weir_nodes_on_floor",
            Kind::Gauge,
            "Members on their floor of a limit. Leader only.",
        );
        for (limit, status) in limits() {
            on_floor.sample(&[("limit", &limit.name)], status.nodes_on_floor);
        }
        let mut keeping = text.family(
            "weir_nodes_on_kept_share",
            Kind::Gauge,
            "Members that go on with a kept share of a limit with `keep`. Leader only.",
        );
        for (limit, status) in limits().filter(|(limit, _)| limit.is_kept()) {
            keeping.sample(&[("limit", &limit.name)], status.nodes_on_kept_share);
        }
    }

    fn protocol(&self, text: &mut Exposition) {
        text.gauge(
            "weir_term",
            "The term in force, as far as this node knows.",
            self.status.term,
        );
        text.gauge(
            "weir_is_leader",
            "1 if this node leads.",
            u8::from(self.leader.is_some()),
        );
        text.gauge(
            "weir_voters",
            "Voters of the term in force, as far as this node knows.",
            self.status.voters.len(),
        );
        text.gauge(
            "weir_waiting_hosts",
            "Hosts that cannot join, since the fleet has max_members members; 0 unless this node leads.",
            self.status.waiting.len(),
        );
        text.gauge(
            "weir_clock_error_ratio",
            "Clock error while a time service corrects it: above 0 too fast, below 0 too slow, 0 if within 0.001.",
            self.clock_error,
        );
        text.gauge(
            "weir_tick_period_seconds",
            "Time between two reports of this node, which a busy leader lengthens, in seconds.",
            self.tick_period.as_secs_f64(),
        );
        let counters = [
            (
                "weir_commit_gaps_total",
                "Gaps between the commits that arrived here, in which at least one was missed.",
                self.outages.commit_gaps,
            ),
            (
                "weir_floor_falls_total",
                "Times that this node fell from its grants to its floors.",
                self.outages.floor_falls,
            ),
        ];
        for (name, help, count) in counters {
            text.family(name, Kind::Counter, help).sample(&[], count);
        }
        if let Some(zookeeper) = &self.status.zookeeper {
            text.gauge(
                "weir_zookeeper_connected",
                "1 while a ZooKeeper server answers.",
                u8::from(zookeeper.connected),
            );
        }
    }
}

/// Returns true if packets of a limit in its current form can have this reason.
fn can_have(limit: &Limit, reason: &str) -> bool {
    match reason {
        "would_drop" => limit.mode == Mode::Shadow,
        "failed_open" => limit.on_expiry == OnExpiry::Open,
        "closed" => limit.on_expiry == OnExpiry::Closed,
        _ => true,
    }
}

/// Returns the upper bound of what all members together may admit of each limit, in units per second.
fn envelope_rates(leader: &LeaderView) -> HashMap<LimitId, u64> {
    let mut rates = HashMap::new();
    for share in leader.members.iter().flat_map(|member| &member.limits) {
        *rates.entry(share.limit).or_default() += share.envelope.rate.0;
    }
    rates
}

fn excess_ratio(limit: &Limit, leader: &LeaderView, envelope_rates: &HashMap<LimitId, u64>) -> f64 {
    let total = envelope_rates.get(&limit.id).copied().unwrap_or_default();
    // Hosts that are returning a loan exceed no promise.
    let is_covered = limit.portion.is_some() && !leader.over_budget.contains(&limit.id);
    if !limit.is_leased() || is_covered {
        return 0.0;
    }
    let budget = limit.budget.saturating_add(leader.borrowed_of(limit));
    (total as f64 / budget.rate.0.max(1) as f64 - 1.0).max(0.0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ticks_count_in_the_first_bucket_whose_bound_they_do_not_exceed() {
        let mut ticks = TickTimes::default();
        for micros in [100, 101, 204_800, 204_801] {
            ticks.observe(Duration::from_micros(micros));
        }
        assert_eq!(ticks.counts, [1, 1, 0, 0, 0, 0, 0, 0, 0, 0, 0, 1, 1]);
        assert!((ticks.total_seconds - 0.409_802).abs() < 1e-9);
    }
}
