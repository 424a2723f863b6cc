//! The dotted names of metrics, for statsd and the debug port.

use std::collections::BTreeMap;

use super::snapshot::{Event, HIT_NAMES, Snapshot};
use crate::counting::Metric;

const SERVICE: &str = "ratelimit.service";
pub(super) const METHOD: &str = "ratelimit_server.ShouldRateLimit";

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
            let names = HIT_NAMES.map(|kind| format!("{SERVICE}.rate_limit.{key}.{kind}"));
            counters.extend(names.into_iter().zip(*hits));
        }
        for (domain, count) in &self.unknown_domains {
            let name = format!("{SERVICE}.rate_limit.{domain}.domain_not_found");
            counters.insert(name, *count);
        }
        let events = [
            ("config_load_success", Event::ConfigLoadSuccess),
            ("config_load_error", Event::ConfigLoadError),
            ("global_shadow_mode", Event::GlobalShadowMode),
            ("call.should_rate_limit.service_error", Event::ServiceError),
        ];
        let events = events.map(|(name, event)| (format!("{SERVICE}.{name}"), self.event(event)));
        counters.extend(events);
        let dropped = self.event(Event::NameDropped);
        counters.extend([
            // Alerts of the reference server expect this name.
            (format!("{SERVICE}.call.should_rate_limit.redis_error"), 0),
            (format!("{METHOD}.total_requests"), self.calls()),
            ("weir_metric_names_dropped_total".to_owned(), dropped),
        ]);
        counters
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
