//! The metrics of limits that prefer known sources.

use weir_known::Counts;
use weir_loader::Counters;
use weir_model::{
    LimitId, Policy,
    exposition::{Exposition, Kind},
};

/// The state of one limit at one moment.
pub(super) struct LimitState {
    pub(super) id: LimitId,
    pub(super) counts: Counts,
    pub(super) is_under_pressure: bool,
}

/// The values of the metrics at one moment.
pub(in crate::daemon) struct KnownMetrics {
    pub(super) limits: Vec<LimitState>,
    pub(super) capacity: usize,
}

impl KnownMetrics {
    pub(in crate::daemon) fn write(
        &self,
        policy: &Policy,
        counters: &Counters,
        text: &mut Exposition,
    ) {
        let limits = || {
            let states = self.limits.iter();
            states.filter_map(|state| Some((policy.limit(state.id)?.name.as_str(), state)))
        };
        let mut sources = text.family(
            "weir_limit_known_sources",
            Kind::Gauge,
            "Sources that have an allowance of a limit on this host, by state.",
        );
        for (name, LimitState { counts, .. }) in limits() {
            for (state, count) in [
                ("established", counts.established),
                ("newcomer", counts.newcomers),
                ("suspended", counts.suspended),
            ] {
                sources.sample(&[("limit", name), ("state", state)], count);
            }
        }
        text.gauge(
            "weir_known_sources_capacity",
            "Known sources that all limits together can have on this host.",
            self.capacity,
        );
        let mut pressure = text.family(
            "weir_limit_under_pressure",
            Kind::Gauge,
            "1 while packets need the headroom of a limit on this host, so that its history learns nothing.",
        );
        for (name, state) in limits() {
            pressure.sample(&[("limit", name)], u8::from(state.is_under_pressure));
        }
        let mut protected = text.family(
            "weir_limit_protected_total",
            Kind::Counter,
            "Packets that needed the headroom of a limit and were within an allowance, by outcome.",
        );
        for counted in &counters.limits {
            let Some(limit) = policy.limit(counted.limit).filter(|one| one.prefers_known) else {
                continue;
            };
            let dropped = counted.counters.protected_dropped;
            let passed = counted.counters.protected_packets.saturating_sub(dropped);
            for (outcome, packets) in [("passed", passed), ("dropped", dropped)] {
                protected.sample(&[("limit", &limit.name), ("outcome", outcome)], packets);
            }
        }
    }
}
