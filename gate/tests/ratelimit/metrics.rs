//! The names and values of metrics, and their three sinks.

use std::net::SocketAddr;

use nix::sys::signal::Signal;
use tokio::{
    io::AsyncReadExt as _,
    net::{TcpListener, UdpSocket},
    time::timeout,
};

use super::support::{DEADLINE, Server, free_address, http, limits, request, until};

const PREFIX: &str = "ratelimit.service.rate_limit";

async fn hit(server: &Server, descriptors: &str, hits: u32) {
    let mut request = request(descriptors);
    request.hits_addend = hits;
    server.ask(request).await.unwrap();
}

#[tokio::test]
async fn hits_are_sorted_by_result() {
    let file = limits(
        "- {key: k, detailed_metric: true, <10>}
         - {key: s, detailed_metric: true, shadow_mode: true, <10>}",
    );
    let server = Server::new(&file).start().await;
    let kinds = [
        "total_hits",
        "within_limit",
        "near_limit",
        "over_limit",
        "shadow_mode",
    ];
    // Each case has a counter of its own, with a count before the call.
    for (descriptor, before, hits, expected) in [
        ("k=a", 7, 2, [2, 2, 1, 0, 0]),
        ("k=b", 7, 5, [5, 0, 2, 2, 0]),
        ("k=c", 1, 7, [7, 7, 0, 0, 0]),
        ("k=d", 9, 1, [1, 1, 1, 0, 0]),
        ("k=e", 9, 3, [3, 0, 1, 2, 0]),
        ("k=f", 10, 3, [3, 0, 0, 3, 0]),
        ("s=a", 7, 5, [5, 0, 2, 2, 2]),
    ] {
        let read = async |kind| {
            let key = descriptor.replace('=', "_");
            server.metric(&format!("{PREFIX}.edge.{key}.{kind}")).await
        };
        hit(&server, descriptor, before).await;
        let earlier = futures::future::join_all(kinds.map(read)).await;
        hit(&server, descriptor, hits).await;
        for ((kind, earlier), expected) in kinds.into_iter().zip(earlier).zip(expected) {
            assert_eq!(read(kind).await - earlier, expected, "{descriptor} {kind}");
        }
    }
    let server = Server::new(&file).with("NEAR_LIMIT_RATIO", 0.25);
    let server = server.start().await;
    hit(&server, "k=a", 5).await;
    assert_eq!(
        server
            .metric(&format!("{PREFIX}.edge.k_a.near_limit"))
            .await,
        3
    );
}

#[tokio::test]
async fn names_show_values_as_the_file_says() {
    let file = limits(
        "- {key: bare, descriptors: [{key: exact, value: 'a:b|c', <9>}, {key: p, value: 'x*', <9>}]}
         - {key: shown, value_to_metric: true, descriptors: [{key: hidden, <9>}]}
         - {key: all, descriptors: [{key: p, value: 'x*', detailed_metric: true, <9>}]}
         - {key: s, value: 'x*', share_threshold: true, value_to_metric: true, <9>,
            descriptors: [{key: d, detailed_metric: true, <9>}]}",
    );
    let server = Server::new(&file).start().await;
    for (descriptor, name) in [
        ("bare=1,exact=a:b|c", "bare.exact_a_b_c"),
        ("bare=1,p=xy", "bare.p_x*"),
        ("shown=10.0.0.1,hidden=2", "shown_10_0_0_1.hidden"),
        ("shown=,hidden=2", "shown.hidden"),
        ("all=1,p=xy", "all_1.p_xy"),
        ("s=xy", "s_x*"),
        ("s=xy,d=1", "s_x*.d_1"),
    ] {
        hit(&server, descriptor, 1).await;
        let name = format!("{PREFIX}.edge.{name}.total_hits");
        assert_eq!(server.metric(&name).await, 1, "{name}");
    }
    // A name beyond the bound counts under the path of its limit.
    hit(&server, &format!("all=1,p=x{}", "y".repeat(2_000)), 1).await;
    assert_eq!(
        server
            .metric(&format!("{PREFIX}.edge.all.p_x*.total_hits"))
            .await,
        1
    );
    assert_eq!(server.metric("weir_metric_names_dropped_total").await, 1);
    let mut unknown = request("a=1 b=2");
    unknown.domain = "other".to_owned();
    server.ask(unknown).await.unwrap();
    assert_eq!(
        server
            .metric(&format!("{PREFIX}.other.domain_not_found"))
            .await,
        1
    );
}

#[tokio::test]
async fn negative_hits_have_a_counter_of_their_own() {
    let server = Server::new(&limits("- {key: k, <9>}")).start().await;
    hit(&server, "k=v", 2).await;
    let mut refund = request("k=v");
    refund.descriptors[0].hits_addend = Some(7);
    refund.descriptors[0].is_negative_hits = true;
    server.ask(refund).await.unwrap();
    for (kind, expected) in [("total_negative_hits", 7), ("total_hits", 2)] {
        let name = format!("{PREFIX}.edge.k.{kind}");
        assert_eq!(server.metric(&name).await, expected, "{kind}");
    }
}

#[tokio::test]
async fn dots_in_keys_and_values_can_be_replaced() {
    let file = limits(
        "- {key: a.b, value: c.d, descriptors: [{key: e, <9>}]}
         - {key: f.g, detailed_metric: true, <1>}",
    );
    let server = Server::new(&file).with("SANITIZE_DESCRIPTOR_METRIC_DOTS", true);
    let server = server.start().await;
    // The last two share a name, but not a counter.
    hit(&server, "a.b=c.d,e=1 f.g=h.i f.g=h_i", 1).await;
    for (key, expected) in [("a_b_c_d.e", 1), ("f_g_h_i", 2)] {
        let name = format!("{PREFIX}.edge.{key}.within_limit");
        assert_eq!(server.metric(&name).await, expected, "{key}");
    }
}

#[tokio::test]
async fn keys_beyond_the_bound_are_refused() {
    let server = Server::new(&limits("- {key: k, <9>}")).with("WEIR_MAX_KEYS", 10);
    let server = server.start().await;
    for value in 0..15 {
        hit(&server, &format!("k={value}"), 1).await;
    }
    assert_eq!(
        server.metric(&format!("{PREFIX}.edge.k.over_limit")).await,
        5
    );
    assert_eq!(server.metric("weir_keys_refused_total").await, 5);
}

#[tokio::test]
async fn prometheus_has_the_series_of_the_reference_server() {
    let file = limits(
        "- {key: a, descriptors: [{key: b, descriptors: [{key: c, <9>}, {key: d, <9>}]}]}
         - {key: k, detailed_metric: true, <0>}",
    );
    for (in_milliseconds, last_bound) in [(false, "10"), (true, "10000")] {
        let address = free_address();
        let server = Server::new(&file)
            .with("USE_PROMETHEUS", true)
            .with("PROMETHEUS_ADDR", address)
            .with("PROMETHEUS_PATH", "/m")
            .with("PROMETHEUS_RESPONSE_TIME_AS_MILLISECONDS", in_milliseconds);
        let server = server.start().await;
        hit(&server, "a=1,b=1,c=1 a=1,b=1,d=1 k=\"\\\n", 1).await;
        server.ask(request("")).await.unwrap_err();
        let page = http(address, "/m", &[], "").await.unwrap().body;
        for line in [
            r#"rate_limit_total_hits{domain="edge",key1="a",key2="b"} 2"#,
            r#"rate_limit_within_limit{domain="edge",key1="a",key2="b"} 2"#,
            r#"rate_limit_near_limit{domain="edge",key1="a",key2="b"} 0"#,
            r#"rate_limit_shadow_mode{domain="edge",key1="k"} 0"#,
            r#"rate_limit_over_limit{domain="edge",key1="k_\"\\"} 1"#,
            r#"rate_limit_total_negative_hits{domain="edge",key1="k"} 0"#,
            r#"should_rate_limit_error{err_type="service_error"} 1"#,
            r#"total_requests{grpc_method="ShouldRateLimit"} 2"#,
            r#"response_time_seconds_bucket{grpc_method="ShouldRateLimit",le="+Inf"} 2"#,
            r#"response_time_seconds_count{grpc_method="ShouldRateLimit"} 2"#,
            "config_load_success 1",
            "config_load_error 0",
        ] {
            assert!(
                page.contains(&format!("\nratelimit_service_{line}\n")),
                "{line}\n{page}"
            );
        }
        let bounds = page
            .split(['{', ','])
            .filter_map(|label| label.strip_prefix("le=\"")?.split('"').next());
        assert_eq!(
            bounds.rev().find(|bound| *bound != "+Inf"),
            Some(last_bound)
        );
        assert_eq!(
            http(address, "/metrics", &[], "").await.unwrap().status,
            404
        );
    }
}

/// Returns the page for Prometheus after two hits, and the log.
async fn mapped_page(mapping: Option<&str>) -> (String, String) {
    let address = free_address();
    let server = Server::new(&limits("- {key: k, <9>}"));
    let path = server.directory().join("names.yaml");
    if let Some(mapping) = mapping {
        std::fs::write(&path, mapping).unwrap();
    }
    let server = server
        .with("USE_PROMETHEUS", true)
        .with("PROMETHEUS_ADDR", address)
        .with("PROMETHEUS_MAPPER_YAML", path.display());
    let server = server.start().await;
    hit(&server, "k=v", 2).await;
    let page = http(address, "/metrics", &[], "").await.unwrap().body;
    (page, server.log())
}

#[tokio::test]
async fn a_mapping_file_renames_and_drops_all_metrics_except_weirs_own() {
    let mapping = "mappings:
- {match: '(', match_type: regex, name: broken}
- {match: ., match_type: regex, action: drop, name: rest}
- {match: 'ratelimit.*.*.*.*.within_limit', name: '${3}_admitted', labels: {limit: $4}}";
    let (page, log) = mapped_page(Some(mapping)).await;
    let samples = page.lines().filter(|line| !line.starts_with('#'));
    let (own, renamed): (Vec<_>, Vec<_>) = samples.partition(|line| line.starts_with("weir_"));
    assert_eq!(renamed, [r#"edge_admitted{limit="k"} 2"#]);
    assert!(own.contains(&"weir_keys 1"), "{page}");
    assert!(log.contains("names.yaml:2:11: cannot use the"), "{log}");
}

#[tokio::test]
async fn an_unusable_mapping_file_leaves_the_usual_names() {
    let large = "#".repeat(5 << 20);
    for (mapping, cause) in [
        (None, "cannot read"),
        (Some("mappings: 1"), "expected a list"),
        (Some(&*large), "larger than"),
    ] {
        let (page, log) = mapped_page(mapping).await;
        let series = r#"rate_limit_total_hits{domain="edge",key1="k"} 2"#;
        assert!(page.contains(series), "{page}");
        assert!(log.contains(cause) && log.contains("usual names"), "{log}");
    }
}

fn sending_to(address: SocketAddr, sink: &str, interval: &str) -> Server {
    Server::new(&limits(
        "- {key: k, <9>}\n- {key: d, detailed_metric: true, <9>}",
    ))
    .with(sink, true)
    .with_address("STATSD_", address)
    .with("STATS_FLUSH_INTERVAL", interval)
    .with("EXTRA_TAGS", "zone:a,app:edge")
}

#[tokio::test]
async fn statsd_gets_every_increment_once_even_if_it_starts_late() {
    let address = free_address();
    let mut server = sending_to(address, "USE_STATSD", "20ms").start().await;
    hit(&server, "k=v", 2).await;
    until("a flush fails", async || {
        server.log().contains("cannot send metrics")
    })
    .await;
    let listener = TcpListener::bind(address).await.unwrap();
    let (mut stream, _) = timeout(DEADLINE, listener.accept()).await.unwrap().unwrap();
    hit(&server, "k=v", 3).await;
    server.signal(Signal::SIGTERM);
    let mut text = String::new();
    let read = timeout(DEADLINE, stream.read_to_string(&mut text)).await;
    read.unwrap().unwrap();
    let values = |name: &str| {
        let name = format!("{name}.__app=edge.__zone=a:");
        let values = text.lines().filter_map(|line| line.strip_prefix(&name));
        values.collect::<Vec<_>>()
    };
    let hits = values(&format!("{PREFIX}.edge.k.total_hits")).into_iter();
    let hits = hits.map(|value| value.strip_suffix("|c").unwrap().parse::<u64>().unwrap());
    assert_eq!(hits.sum::<u64>(), 5, "{text}");
    let times = values("ratelimit_server.ShouldRateLimit.response_time").into_iter();
    let rates = times.map(|value| value.split_once("|ms|@").unwrap().1.parse().unwrap());
    assert_eq!(rates.map(f64::recip).sum::<f64>(), 2.0, "{text}");
}

/// Waits for these lines over UDP, in the last flush of a server with two hits. Returns its log.
async fn expect_datagrams(sink: &str, variables: &[(&str, &str)], lines: &[String]) -> String {
    let agent = UdpSocket::bind((free_address().ip(), 0)).await.unwrap();
    let mut server = sending_to(agent.local_addr().unwrap(), sink, "1h");
    for (name, value) in variables {
        server = server.with(name, value);
    }
    let mut server = server.start().await;
    let mut request = request("k=v d=");
    request.descriptors[1].entries[0].value = "x,forged:1|c\n".into();
    request.hits_addend = 2;
    server.ask(request).await.unwrap();
    server.signal(Signal::SIGTERM);
    let mut text = String::new();
    let mut datagram = [0; 1_432];
    for line in lines {
        while !text.lines().any(|found| found == line) {
            let length = timeout(DEADLINE, agent.recv(&mut datagram)).await;
            let length = length.unwrap_or_else(|_| panic!("{line} is not in {text}"));
            text += str::from_utf8(&datagram[..length.unwrap()]).unwrap();
        }
    }
    server.log()
}

#[tokio::test]
async fn statsd_can_use_udp() {
    let variables = [("STATSD_PROTOCOL", "udp4"), ("DD_ENV", "unused")];
    let line = format!("{PREFIX}.edge.k.total_hits.__app=edge.__zone=a:2|c");
    expect_datagrams("USE_STATSD", &variables, &[line]).await;
}

#[tokio::test]
async fn dogstatsd_gets_tags_and_a_last_flush() {
    let variables = [
        ("DD_ENTITY_ID", "7"),
        ("DD_ENV", "test"),
        ("DD_SERVICE", "limits"),
        ("DD_VERSION", "1.2.3.4"),
        ("STATSD_PROTOCOL", "tcp"),
    ];
    let tags = "dd.internal.entity_id:7,env:test,service:limits,version:1.2.3.4,app:edge,zone:a";
    let line = format!("{PREFIX}.edge.k.total_hits:2|c|#{tags}");
    expect_datagrams("USE_DOG_STATSD", &variables, &[line]).await;
}

#[tokio::test]
async fn the_first_usable_mogrifier_that_matches_renames_a_metric() {
    let variables = [
        ("USE_DOG_STATSD_MOGRIFIERS", "BAD,NONE,hits,ALL"),
        ("DOG_STATSD_MOGRIFIER_BAD_PATTERN", "("),
        ("DOG_STATSD_MOGRIFIER_BAD_NAME", "bad"),
        ("DOG_STATSD_MOGRIFIER_HITS_PATTERN", r"(edge)\.(.*)\.total"),
        ("DOG_STATSD_MOGRIFIER_HITS_NAME", "$1_hits"),
        ("DOG_STATSD_MOGRIFIER_HITS_TAGS", "limit:$2"),
        ("DOG_STATSD_MOGRIFIER_ALL_PATTERN", "edge.*"),
        ("DOG_STATSD_MOGRIFIER_ALL_NAME", "$0"),
    ];
    let lines = [
        "edge_hits:2|c|#app:edge,zone:a,limit:k",
        "edge_hits:2|c|#app:edge,zone:a,limit:d_x_forged_1_c_",
        "edge.k.within_limit:2|c|#app:edge,zone:a",
        "ratelimit_server.ShouldRateLimit.total_requests:1|c|#app:edge,zone:a",
    ];
    let log = expect_datagrams("USE_DOG_STATSD", &variables, &lines.map(str::to_owned)).await;
    assert!(log.contains("the mogrifier BAD is skipped"), "{log}");
    assert!(log.contains("NONE_PATTERN is missing"), "{log}");
    assert!(!log.contains("unknown variable"), "{log}");
}
