//! The dotted names of metrics, for statsd, mapping files and the debug port.

use std::collections::BTreeMap;

use weir_counting::Metric;

use super::snapshot::{Event, HIT_NAMES, Snapshot};

pub(super) const RESPONSE_TIME: &str = "ratelimit_server.ShouldRateLimit.response_time";
pub(super) const DROPPED_NAMES: &str = "weir_metric_names_dropped_total";

/// Returns the name of one of the [`HIT_NAMES`] of a limit.
pub(super) fn of_hits(key: &str, kind: &str) -> String {
    format!("ratelimit.service.rate_limit.{key}.{kind}")
}

pub(super) fn of_unknown_domain(domain: &str) -> String {
    of_hits(domain, "domain_not_found")
}

/// Returns tags as the text that follows a name.
pub(super) fn of_tags(tags: &[(String, String)]) -> String {
    let tags = tags
        .iter()
        .map(|(name, value)| format!(".__{name}={}", value.replace('.', "_")));
    tags.collect()
}

/// Replaces the separators of statsd, and the dots of IPv4 addresses, by `_`.
pub(super) fn sanitized(name: &str) -> String {
    let is_separator = |letter: char| matches!(letter, ':' | '|') || letter.is_control();
    let mut result = String::with_capacity(name.len());
    let mut address_end = 0;
    for (index, letter) in name.char_indices() {
        if index >= address_end {
            address_end = index + address_length(&name[index..]).unwrap_or(0);
        }
        let is_replaced = is_separator(letter) || (letter == '.' && index < address_end);
        result.push(if is_replaced { '_' } else { letter });
    }
    result
}

/// Returns the length of four dotted groups of one to three digits at the start of the text.
fn address_length(text: &str) -> Option<usize> {
    let mut rest = text;
    for group in 0..4 {
        if group > 0 {
            rest = rest.strip_prefix('.')?;
        }
        let digits = rest.bytes().take(3).take_while(u8::is_ascii_digit).count();
        rest = (digits > 0).then(|| &rest[digits..])?;
    }
    Some(text.len() - rest.len())
}

fn is_counter(metric: &Metric) -> bool {
    metric.name.ends_with("_total")
}

impl Snapshot {
    /// Returns all counters by name.
    pub(crate) fn counters(&self) -> BTreeMap<String, u64> {
        let mut counters = self.of_counting(true);
        for (key, hits) in &self.hits {
            let names = HIT_NAMES.map(|kind| of_hits(key, kind));
            counters.extend(names.into_iter().zip(*hits));
        }
        for (domain, count) in &self.unknown_domains {
            counters.insert(of_unknown_domain(domain), *count);
        }
        counters.extend(
            self.of_service()
                .map(|(name, value)| (name.to_owned(), value)),
        );
        counters.insert(DROPPED_NAMES.to_owned(), self.event(Event::NameDropped));
        counters
    }

    /// Returns the reference server's counters that belong to no domain.
    pub(super) fn of_service(&self) -> [(&'static str, u64); 6] {
        let loaded = self.event(Event::ConfigLoadSuccess);
        let refused = self.event(Event::ConfigLoadError);
        let shadowed = self.event(Event::GlobalShadowMode);
        let failed = self.event(Event::ServiceError);
        [
            ("ratelimit.service.config_load_success", loaded),
            ("ratelimit.service.config_load_error", refused),
            ("ratelimit.service.global_shadow_mode", shadowed),
            (
                "ratelimit.service.call.should_rate_limit.service_error",
                failed,
            ),
            // Alerts of the reference server expect this name.
            ("ratelimit.service.call.should_rate_limit.redis_error", 0),
            (
                "ratelimit_server.ShouldRateLimit.total_requests",
                self.calls(),
            ),
        ]
    }

    /// Returns all gauges by name.
    pub(crate) fn gauges(&self) -> BTreeMap<String, u64> {
        self.of_counting(false)
    }

    fn of_counting(&self, counters: bool) -> BTreeMap<String, u64> {
        let metrics = self.counting.iter();
        let metrics = metrics.filter(|metric| is_counter(metric) == counters);
        let named = metrics.map(|metric| match metric.label {
            Some((_, value)) => (format!("{}.{value}", metric.name), metric.value),
            None => (metric.name.to_owned(), metric.value),
        });
        named.collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn separators_and_dots_of_addresses_are_replaced() {
        for (name, expected) in [
            ("edge.a_b.c", "edge.a_b.c"),
            ("edge.host_a:80|x", "edge.host_a_80_x"),
            ("edge.ip_10.0.0.1.path", "edge.ip_10_0_0_1.path"),
            ("edge.net_10.0.0.0/8", "edge.net_10_0_0_0/8"),
            ("edge.ip_2001:db8::1", "edge.ip_2001_db8__1"),
            ("edge.v_1.2.3", "edge.v_1.2.3"),
            ("edge.v_1.2222.3.4", "edge.v_1.2222.3.4"),
            ("edge.v_1.2.3.4.5", "edge.v_1_2_3_4.5"),
            ("edge.ä\nforged", "edge.ä_forged"),
        ] {
            assert_eq!(sanitized(name), expected);
        }
    }
}
