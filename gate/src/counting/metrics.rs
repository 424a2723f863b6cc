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

pub(super) fn of(statistics: Statistics) -> Vec<Metric> {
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
    vec![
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
    ]
}
