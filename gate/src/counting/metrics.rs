//! Metrics of the counters.

use weir_gate_core::Statistics;

/// One metric of the counters.
#[derive(Clone, Copy, Debug)]
pub struct Metric {
    /// Its name for Prometheus. Names of counters end in `_total`; all others are gauges.
    pub name: &'static str,
    /// Its description.
    pub help: &'static str,
    /// The name and value of its label.
    pub label: Option<(&'static str, &'static str)>,
    /// Its value.
    pub value: u64,
}

/// Returns all metrics. `fleet` says for a gate of a fleet whether it has a lease, and whether it has a disk.
pub(super) fn of(statistics: Statistics, fleet: Option<(bool, bool)>) -> Vec<Metric> {
    let plain = |name, help, value| Metric {
        name,
        help,
        label: None,
        value,
    };
    let requests = |outcome, value| Metric {
        name: "weir_peer_requests_total",
        help: "Requests to the owners of keys.",
        label: Some(("outcome", outcome)),
        value,
    };
    let mut metrics = vec![
        plain(
            "weir_partitions_owned",
            "Partitions that this server counts, of 256.",
            statistics.partitions,
        ),
        plain(
            "weir_peers_reachable",
            "Other servers with a link to this one.",
            statistics.peers,
        ),
        plain(
            "weir_keys",
            "Counters that this server stores.",
            statistics.keys,
        ),
        plain(
            "weir_keys_refused_total",
            "New keys that were refused because of the bound of keys.",
            statistics.keys_refused,
        ),
        requests("answered", statistics.answered),
        requests("not_owner", statistics.not_owner),
        requests("failed", statistics.failed),
        plain(
            "weir_decisions_without_owner_total",
            "Decisions by this server's share of a limit.",
            statistics.without_owner,
        ),
    ];
    if let Some((has_lease, has_disk)) = fleet {
        metrics.extend([
            plain("weir_gate_has_lease", "1 while the gate has a lease from the leader.", has_lease.into()),
            plain("weir_state_writable", "1 while the gate can write its state directory. Strict limits need that.", has_disk.into()),
            plain("weir_strict_unavailable_total", "Requests that a strict limit refused for lack of an owner, a disk or its counters.", statistics.unavailable),
        ]);
    }
    metrics
}
