//! Metrics of the throttles.

use super::report::Snapshot;

/// A metric's name, its description, and its value. Names of counters end in `_total`.
type Family = (&'static str, &'static str, fn(&Snapshot) -> f64);

const FAMILIES: [Family; 6] = [
    (
        "weir_throttle_limit",
        "The limit of requests in flight that the throttle found.",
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

/// Appends the metrics in the text format of Prometheus. Names of services need no escaping.
pub(super) fn write(snapshots: &[Snapshot], page: &mut String) {
    if snapshots.is_empty() {
        return;
    }
    for (name, help, value) in FAMILIES {
        *page += &head(name, help);
        for one in snapshots {
            *page += &format!("{name}{{service=\"{}\"}} {}\n", one.service, value(one));
        }
    }
    let name = "weir_throttle_refused_total";
    *page += &head(name, "Requests that the throttle refused.");
    for Snapshot {
        service, refused, ..
    } in snapshots
    {
        for (reason, count) in refused {
            *page += &format!("{name}{{service=\"{service}\",reason=\"{reason}\"}} {count}\n");
        }
    }
}

fn head(name: &str, help: &str) -> String {
    let is_counter = name.ends_with("_total");
    let kind = if is_counter { "counter" } else { "gauge" };
    format!("# HELP {name} {help}\n# TYPE {name} {kind}\n")
}
