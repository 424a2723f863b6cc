//! Mapping files and the pages that they give.

use std::{collections::BTreeSet, time::Duration};

use weir_gate_core::descriptors::Hits;

use super::*;
use crate::metrics::counters::Metrics;

/// Returns the page for calls of 2 and 40 ms, and for 3 hits of each key, of which the cache refused 1.
fn page(rules: Rules, tags: &str, keys: &[&str]) -> String {
    let metrics = Metrics::default();
    for counters in metrics.of_limits(keys.iter().copied()) {
        counters.add(
            Hits {
                total: 3,
                over: 1,
                ..Hits::default()
            },
            true,
        );
    }
    metrics.count_unknown_domain("typo");
    metrics.count_call(Duration::from_millis(2));
    metrics.count_call(Duration::from_millis(40));
    let mapper = Mapper::new(rules, tags.to_owned());
    let [first, cached] = [(); 2].map(|()| {
        let mut page = Exposition::default();
        mapper.write(&metrics.snapshot(Vec::new()), &mut page);
        page.into_text()
    });
    assert_eq!(first, cached);
    first
}

fn rules(defaults: &str, rules: &str) -> Rules {
    let mut warnings = Vec::new();
    let text = format!("defaults: {{{defaults}}}\nmappings: [{rules}]");
    let rules = file::parse(&text, false, &mut warnings).unwrap();
    assert!(warnings.is_empty(), "{warnings:?}");
    rules
}

/// Returns the samples whose names begin with `x`.
fn samples(page: &str) -> String {
    let lines: Vec<_> = page.lines().filter(|line| line.starts_with('x')).collect();
    lines.join("; ").replace('"', "")
}

#[test]
fn rules_have_their_meaning_in_statsd_exporter() {
    const ORDERED: &str =
        "{match: '*.*.*.*.*.total_hits', name: x}, {match: '*.*.*.d.a.total_hits', name: xa}";
    #[rustfmt::skip]
    let cases = [
        ("", "{match: '*.*.*.d.*.total_hits', name: 'x_${4}_n', labels: {k: $4, no: $9$4_a}}", "x_a_n{k=a} 3; x_b_c_n{k=b--c} 3"),
        ("", ORDERED, "x 6"),
        ("glob_disable_ordering: true", ORDERED, "x 3; xa 3"),
        ("", "{match: total_hits, match_type: regex, name: xr}, {match: '*.*.*.*.*.total_hits', name: xg}", "xg 6; xr 3"),
        ("match_type: regex", r"{match: 'a\.(?P<n>\w+)\.total_(h)', name: x, scale: 0.5, labels: {k: $n-$2}}", "x{k=deep-h} 1.5"),
        ("match_type: regex", "{match: deep, action: drop, name: x}, {match: total_hits, name: x}", "x 6"),
        ("match_type: regex", "{match: ., match_metric_type: gauge, name: x}", ""),
        ("match_type: regex", "{match: over_limit, name: x}", "x 3"),
        ("match_type: regex", "{match: 'over_limit(_with)?', name: x$1}", "x 3; x_with 3"),
        ("timer_type: histogram, buckets: [2, 39]", "{match: '*.*.response_time', name: x}",
         "x_bucket{le=2} 1; x_bucket{le=39} 1; x_bucket{le=+Inf} 2; x_sum 42; x_count 2"),
        ("buckets: [1]", "{match: '*.*.response_time', name: x, observer_type: histogram, scale: 0.001, histogram_options: {buckets: [.04]}}",
         "x_bucket{le=0.04} 2; x_bucket{le=+Inf} 2; x_sum 0.042; x_count 2"),
        ("", "{match: '*.*.*', match_metric_type: timer, name: x}",
         "x{quantile=0.5} 2; x{quantile=0.9} 40; x{quantile=0.99} 40; x_sum 42; x_count 2"),
        ("summary_options: {quantiles: [{quantile: 0.75, error: 0.1}]}", "{match: '*.*.response_time', name: x}",
         "x{quantile=0.75} 40; x_sum 42; x_count 2"),
    ];
    for (defaults, list, expected) in cases {
        let page = page(rules(defaults, list), "", &["d.a", "d.b--c", "d.a.deep"]);
        assert_eq!(samples(&page), expected, "{defaults} {list}");
    }
}

#[test]
fn the_usual_histogram_keeps_its_unit_without_a_scale() {
    let name = prometheus::RESPONSE_TIME;
    let rule = format!("match: '*.*.response_time', name: {name}, timer_type: histogram");
    for (more, in_milliseconds, sum) in [
        ("", false, "0.042"),
        ("", true, "42"),
        ("scale: 1", false, "42"),
        ("buckets: [50]", false, "42"),
    ] {
        let text = format!("mappings: [{{{rule}, {more}}}]");
        let rules = file::parse(&text, in_milliseconds, &mut Vec::new()).unwrap();
        let page = page(rules, "", &[]);
        assert!(page.contains(&format!("{name}_sum {sum}\n")), "{page}");
    }
}

#[test]
fn rules_match_with_and_without_extra_tags() {
    let list = "{match: 'total_hits.__zone=(.*)', match_type: regex, name: x_$1}, {match: '*.*.total_requests', name: x}";
    assert_eq!(
        samples(&page(rules("", list), ".__zone=west", &["d.a"])),
        "x 2; x_west 3"
    );
}

#[test]
fn unmatched_metrics_keep_their_dotted_names_with_underscores() {
    let page = page(rules("", ""), "", &["d.a"]);
    for line in [
        "ratelimit_service_rate_limit_d_a_total_hits 3",
        "ratelimit_service_rate_limit_typo_domain_not_found 1",
        "ratelimit_service_rate_limit_domain_not_found{domain=\"typo\"} 1",
        "ratelimit_service_global_shadow_mode 0",
        "ratelimit_server_ShouldRateLimit_response_time_count 2",
    ] {
        assert!(page.lines().any(|found| found == line), "{line}\n{page}");
    }
    assert!(!page.contains("near_limit"), "{page}");
}

#[test]
fn a_bad_rule_gets_a_warning_and_the_others_apply() {
    for (rule, expected) in [
        ("{name: y}", "`match` is missing"),
        ("{match: a.b*, name: y}", "words or `*`"),
        (
            "{match: '(a{99}){999}', match_type: regex, name: y}",
            "size limit",
        ),
        ("{match: a, name: y, labels: {a-b: c}}", "name of a label"),
        (
            "{match: a, name: y, labels: {__name__: c}}",
            "name of a label",
        ),
        ("{match: a, name: y, scale: -1}", "above zero"),
        ("{match: a, name: y, action: keep}", "map or drop"),
        ("{match: a, name: y, ttl: 1m}", "`ttl` has no effect"),
        ("7", "expected a map"),
    ] {
        let text = format!("mappings:\n- {rule}\n- {{match: '*.*.total_requests', name: x}}");
        let mut warnings = Vec::new();
        let rules = file::parse(&text, false, &mut warnings).unwrap();
        assert!(warnings[0].message.contains(expected), "{warnings:?}");
        assert_eq!((warnings.len(), warnings[0].position.line), (1, 2));
        assert_eq!(samples(&page(rules, "", &[])), "x 2");
    }
}

#[test]
fn damaged_files_and_hostile_names_give_valid_pages() {
    const FILE: &str = r#"
defaults: {buckets: [5, 1, .inf], quantiles: [{quantile: 0.5}]}
mappings:
- {match: '*.*.*.d.*.total_hits', name: $4, help: "a\nb"}
- {match: '*.*.response_time', name: t, timer_type: histogram, scale: 10, labels: {le: a}}
- {match: 'd\.(.*)\.over', match_type: regex, name: o, labels: {key: $1}}
"#;
    let keys = [
        "d.t",
        "d.t_sum",
        "d.weir_metric_names_dropped_total",
        "d.",
        "d.9\"\\ä} 1",
    ];
    let sample = r#"^([a-zA-Z_]\w*(\{([a-zA-Z_]\w*="([^"\\]|\\.)*",?)+\})?) [\d.]+$"#;
    let sample = regex_lite::Regex::new(sample).unwrap();
    for seed in 0..200 {
        let mut random = fastrand::Rng::with_seed(seed);
        let mut text = FILE.to_owned();
        for _ in 0..random.usize(..4) {
            let place = random.usize(..text.len());
            let new = random
                .choice(["", "-", "0", "$", "*", "{", "]", "\\", "~", "\n"])
                .unwrap();
            text.replace_range(place..=place, new);
        }
        let Ok(rules) = file::parse(&text, false, &mut Vec::new()) else {
            continue;
        };
        let page = page(rules, "", &keys);
        let mut seen = BTreeSet::new();
        for line in page.lines() {
            let identity = match sample.captures(line) {
                Some(groups) => groups[1].to_owned(),
                None if line.starts_with("# ") => line.split(' ').take(3).collect(),
                None => panic!("seed {seed}: {line}"),
            };
            assert!(seen.insert(identity), "seed {seed}: {line}");
        }
    }
}
