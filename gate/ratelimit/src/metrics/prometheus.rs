//! Metrics in the text format of Prometheus, with the names of the reference server.

use std::collections::BTreeMap;

use weir_model::exposition::{Exposition, Kind};

use super::{
    names::DROPPED_NAMES,
    snapshot::{CACHED_HITS, Event, HIT_NAMES, Snapshot},
    times::USUAL_BOUNDS,
};

const METHOD: (&str, &str) = ("grpc_method", "ShouldRateLimit");
pub(super) const RESPONSE_TIME: &str = "ratelimit_service_response_time_seconds";
pub(super) const UNKNOWN_DOMAINS: &str = "ratelimit_service_rate_limit_domain_not_found";

/// Appends all metrics. `in_milliseconds` changes the unit of response times, but not their name.
pub(crate) fn write(snapshot: &Snapshot, in_milliseconds: bool, page: &mut Exposition) {
    hits(snapshot, page);
    let help = "Requests for an unknown domain.";
    let mut unknown = page.family(UNKNOWN_DOMAINS, Kind::Counter, help);
    for (domain, count) in &snapshot.unknown_domains {
        unknown.sample(&[("domain", domain)], count);
    }
    events(snapshot, page);
    times(snapshot, if in_milliseconds { 1e3 } else { 1e6 }, page);
    write_own(snapshot, page);
}

/// Appends the metrics that the reference server does not have.
pub(super) fn write_own(snapshot: &Snapshot, page: &mut Exposition) {
    let help = "Descriptors and domains that got no metric of their own, because of a bound.";
    let mut dropped = page.family(DROPPED_NAMES, Kind::Counter, help);
    dropped.sample(&[], snapshot.event(Event::NameDropped));
    weir_counting::write_metrics(&snapshot.counting, page);
}

/// Returns the names that [`write_own`] uses.
pub(super) fn own_names(snapshot: &Snapshot) -> impl Iterator<Item = &str> {
    let names = snapshot.counting.iter().map(|metric| metric.name);
    names.chain([DROPPED_NAMES])
}

fn hits(snapshot: &Snapshot, page: &mut Exposition) {
    // Like the reference server, this takes labels from the dotted name, and adds up deeper levels.
    let mut series = BTreeMap::<Vec<(&str, &str)>, [u64; HIT_NAMES.len()]>::new();
    for (name, hits) in &snapshot.hits {
        let labels = ["domain", "key1", "key2"].into_iter().zip(name.split('.'));
        let sums = series.entry(labels.collect()).or_default();
        for (sum, hits) in sums.iter_mut().zip(hits) {
            *sum = sum.wrapping_add(*hits);
        }
    }
    // The reference server has no such series, and patterns for `over_limit` would match it.
    let kinds = HIT_NAMES.iter().enumerate();
    for (index, kind) in kinds.filter(|(_, kind)| **kind != CACHED_HITS) {
        let name = format!("ratelimit_service_rate_limit_{kind}");
        let mut family = page.family(&name, Kind::Counter, "Hits of a limit, by result.");
        for (labels, sums) in &series {
            family.sample(labels, sums[index]);
        }
    }
}

fn events(snapshot: &Snapshot, page: &mut Exposition) {
    for (name, event, help) in [
        (
            "ratelimit_service_config_load_success",
            Event::ConfigLoadSuccess,
            "Configurations that were put in force.",
        ),
        (
            "ratelimit_service_config_load_error",
            Event::ConfigLoadError,
            "Configurations that were refused.",
        ),
        (
            "ratelimit_service_global_shadow_mode",
            Event::GlobalShadowMode,
            "Answers that SHADOW_MODE turned to OK.",
        ),
    ] {
        let mut family = page.family(name, Kind::Counter, help);
        family.sample(&[], snapshot.event(event));
    }
    let name = "ratelimit_service_should_rate_limit_error";
    let mut errors = page.family(name, Kind::Counter, "Failed calls.");
    errors.sample(&[("err_type", "redis_error")], 0);
    let failed = snapshot.event(Event::ServiceError);
    errors.sample(&[("err_type", "service_error")], failed);
}

fn times(snapshot: &Snapshot, microseconds_per_unit: f64, page: &mut Exposition) {
    let name = "ratelimit_service_total_requests";
    let mut calls = page.family(name, Kind::Counter, "Calls over gRPC.");
    calls.sample(&[METHOD], snapshot.calls());
    let bounds = USUAL_BOUNDS.map(|bound| bound as f64 / microseconds_per_unit);
    let buckets = snapshot.times.grouped(USUAL_BOUNDS);
    let counts: Vec<u64> = buckets.iter().map(|bucket| bucket.calls).collect();
    let sum = snapshot.times.total().milliseconds() * 1e3 / microseconds_per_unit;
    let mut durations = page.histogram(RESPONSE_TIME, "Duration of calls over gRPC.", &bounds);
    durations.sample(&[METHOD], &counts, sum);
}
