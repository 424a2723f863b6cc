//! Metrics in the text format of Prometheus, with the names of the reference server.

use std::collections::BTreeMap;

use super::snapshot::{CACHED_HITS, Event, HIT_NAMES, Snapshot, TIME_BOUNDS};
use crate::prometheus::Page;

const METHOD: (&str, &str) = ("grpc_method", "ShouldRateLimit");
const RESPONSE_TIME: &str = "ratelimit_service_response_time_seconds";

/// Formats all metrics. `in_milliseconds` changes the unit of response times, but not their name.
pub(crate) fn format(snapshot: &Snapshot, in_milliseconds: bool) -> String {
    let mut text = String::new();
    let mut page = Page(&mut text);
    page.hits(snapshot);
    let name = "ratelimit_service_rate_limit_domain_not_found";
    page.family(name, "counter", "Requests for an unknown domain.");
    for (domain, count) in &snapshot.unknown_domains {
        page.sample(name, &[("domain", domain)], count);
    }
    page.events(snapshot);
    page.times(snapshot, if in_milliseconds { 1e3 } else { 1e6 });
    page.counting(&snapshot.counting);
    text
}

impl Page<'_> {
    fn hits(&mut self, snapshot: &Snapshot) {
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
            self.family(&name, "counter", "Hits of a limit, by result.");
            for (labels, sums) in &series {
                self.sample(&name, labels, sums[index]);
            }
        }
    }

    fn events(&mut self, snapshot: &Snapshot) {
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
            (
                "weir_metric_names_dropped_total",
                Event::NameDropped,
                "Descriptors and domains that got no metric of their own, because of a bound.",
            ),
        ] {
            self.family(name, "counter", help);
            self.sample(name, &[], snapshot.event(event));
        }
        let name = "ratelimit_service_should_rate_limit_error";
        self.family(name, "counter", "Failed calls.");
        self.sample(name, &[("err_type", "redis_error")], 0);
        let failed = snapshot.event(Event::ServiceError);
        self.sample(name, &[("err_type", "service_error")], failed);
    }

    fn times(&mut self, snapshot: &Snapshot, microseconds_per_unit: f64) {
        let name = "ratelimit_service_total_requests";
        self.family(name, "counter", "Calls over gRPC.");
        self.sample(name, &[METHOD], snapshot.calls());
        self.family(RESPONSE_TIME, "histogram", "Duration of calls over gRPC.");
        let bounds = TIME_BOUNDS.map(|bound| (bound as f64 / microseconds_per_unit).to_string());
        let bounds = bounds.iter().map(String::as_str).chain(["+Inf"]);
        let (mut calls, mut sum) = (0, 0.0);
        for (bound, times) in bounds.zip(&snapshot.times) {
            calls += times.calls;
            sum += times.nanoseconds as f64 / 1e3 / microseconds_per_unit;
            let name = format!("{RESPONSE_TIME}_bucket");
            self.sample(&name, &[METHOD, ("le", bound)], calls);
        }
        self.sample(&format!("{RESPONSE_TIME}_sum"), &[METHOD], sum);
        self.sample(&format!("{RESPONSE_TIME}_count"), &[METHOD], calls);
    }
}
