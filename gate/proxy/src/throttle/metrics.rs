//! Metrics of the throttles.

use weir_model::exposition::{Exposition, Kind};

use super::report::Snapshot;

/// A metric's name, its description, and its value. Names of counters end in `_total`.
type Family = (&'static str, &'static str, fn(&Snapshot) -> f64);

const FAMILIES: [Family; 6] = [
    (
        "weir_throttle_limit",
        "The limit of requests in flight that the throttle found, or the sum of the fixed slots.",
        |one| one.limit.into(),
    ),
    ("weir_throttle_in_flight", "Requests with a slot.", |one| {
        one.in_flight.into()
    }),
    (
        "weir_throttle_queued",
        "Requests that wait for a slot.",
        |one| one.queued as f64,
    ),
    (
        "weir_throttle_level",
        "The level below which requests are refused; 0 without overload.",
        |one| one.level.into(),
    ),
    (
        "weir_throttle_base_latency_seconds",
        "The mean latency of the service without load.",
        |one| one.base_latency_ms.map_or(f64::NAN, |ms| ms / 1e3),
    ),
    (
        "weir_throttle_waited_total",
        "Requests that had to wait for a slot.",
        |one| one.waited as f64,
    ),
];

pub(super) fn write(snapshots: &[Snapshot], page: &mut Exposition) {
    for (name, help, value) in FAMILIES {
        let mut family = page.family(name, Kind::of_name(name), help);
        for one in snapshots {
            family.sample(&[("service", &one.service)], value(one));
        }
    }
    let name = "weir_throttle_refused_total";
    let mut refused = page.family(name, Kind::Counter, "Requests that the throttle refused.");
    for one in snapshots {
        for (reason, count) in &one.refused {
            refused.sample(&[("service", &one.service), ("reason", reason)], count);
        }
    }
}
