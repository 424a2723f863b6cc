//! The node's metrics about its work for gates: registries and `drop_for`.

use weir_coord::registry::Discovered;
use weir_model::exposition::{Exposition, Kind};

use crate::daemon::offenders::OffenderCounts;

/// Adds the metrics of the registries that were read.
pub(super) fn registries(discovered: &Discovered, text: &mut Exposition) {
    let mut endpoints = text.family(
        "weir_registry_endpoints",
        Kind::Gauge,
        "Usable endpoints in the registry of a service, as of the latest successful read.",
    );
    for (name, service) in discovered {
        endpoints.sample(&[("service", name)], service.endpoints.len());
    }
    let mut unused = text.family(
        "weir_registry_unused_znodes",
        Kind::Gauge,
        "Znodes in the registry of a service that give no endpoint, by reason.",
    );
    for (name, service) in discovered {
        for (reason, (count, _)) in &service.unused {
            unused.sample(&[("reason", reason.name()), ("service", name)], count);
        }
    }
}

/// Adds the metrics of `drop_for`. `dropped` is the kernel's count of packets, if it could be read.
pub(super) fn offenders(counts: OffenderCounts, dropped: Option<u64>, text: &mut Exposition) {
    text.gauge(
        "weir_offenders",
        "Addresses whose packets are dropped now because of drop_for.",
        counts.current,
    );
    let mut reports = text.family(
        "weir_offender_reports_total",
        Kind::Counter,
        "Offenders that gates have reported, by outcome.",
    );
    for (outcome, count) in [
        ("accepted", counts.reports.accepted),
        ("protected", counts.reports.protected),
        ("too_many", counts.reports.too_many),
    ] {
        reports.sample(&[("outcome", outcome)], count);
    }
    let mut packets = text.family(
        "weir_offender_packets_total",
        Kind::Counter,
        "Packets dropped because of drop_for.",
    );
    if let Some(dropped) = dropped {
        packets.sample(&[], dropped);
    }
}
