//! The end-to-end cases of the reference server and of Weir's additions, each with a real Envoy and a
//! server of its own.

use std::net::SocketAddr;

use serde_json::{Value, json};

use super::support::{
    Envoy, EnvoyConfig, Reply, Server, free_address, header_action, http, in_one_window, limits,
    route,
};

const LIMITS: &str = "
domain: edge
descriptors:
- key: foo
  descriptors:
  - {key: bar, rate_limit: {unit: minute, requests_per_unit: 3}}
  - {key: bar, value: banned, rate_limit: {name: banned, unit: minute, requests_per_unit: 0}}
  - {key: bar, value: bkthomps, rate_limit: {name: person, unit: minute, requests_per_unit: 1}}
  - {key: baz, value: not-so-shady, rate_limit: {unit: minute, requests_per_unit: 3}}
  - {key: baz, value: shady, shadow_mode: true, rate_limit: {unit: minute, requests_per_unit: 3}}
- key: source_cluster
  descriptors:
  - key: destination_cluster
    value: override
    rate_limit: {unit: minute, requests_per_unit: 2, replaces: [name: banned]}
  - key: destination_cluster
    value: bkthomps
    rate_limit: {name: cluster, unit: minute, requests_per_unit: 2, replaces: [name: person]}
- key: category
  value: account
  rate_limit: {unit: minute, requests_per_unit: 4, replaces: [name: person, name: cluster]}
- {key: unspec, detailed_metric: true, rate_limit: {unit: minute, requests_per_unit: 2}}
- key: service
  value: service_1
  quota_mode: true
  rate_limit: {unit: minute, requests_per_unit: 1}
  metadata: {upstream: {name: service_1}}
- key: service
  value: service_2
  quota_mode: true
  rate_limit: {unit: minute, requests_per_unit: 2}
  metadata: {upstream: {name: service_2}}
";

/// Copies the upstream that the metadata of the answer name into the header `x-service`.
const CHOOSE_UPSTREAM: &str = "
function envoy_on_request(handle)
  local answer = handle:streamInfo():dynamicMetadata():get('envoy.filters.http.ratelimit')
  if answer and answer.metadata then
    handle:headers():replace('x-service', answer.metadata.upstream.name)
  end
end";

fn routes() -> Vec<Value> {
    let headers = |keys: &[&str]| {
        let actions: Value = keys.iter().map(|key| header_action(key)).collect();
        json!({ "actions": actions })
    };
    let service = |name: &str, hits: u32| {
        let key = json!({ "descriptor_key": "service", "descriptor_value": name });
        json!({ "actions": [{ "generic_key": key }], "hits_addend": { "number": hits } })
    };
    let afterwards = |mut limit: Value| {
        limit["apply_on_stream_done"] = true.into();
        limit
    };
    let bar = headers(&["foo", "bar"]);
    let clusters = headers(&["source_cluster", "destination_cluster"]);
    let [first, second] = ["service_1", "service_2"];
    let used = afterwards(headers(&["service"]));
    let multi = route(
        "/multi",
        json!([service(first, 0), service(second, 0), used]),
    );
    let chosen = |name: &str| {
        let mut route = multi.clone();
        route["match"]["headers"] =
            json!([{ "name": "x-service", "string_match": { "exact": name } }]);
        route["route"]["cluster"] = name.into();
        route
    };
    vec![
        route("/twoheader", json!([bar, headers(&["foo", "baz"])])),
        route("/fourheader", json!([bar, clusters])),
        route(
            "/fiveheader",
            json!([bar, clusters, headers(&["category"])]),
        ),
        route("/unspec", json!([headers(&["unspec"])])),
        route("/quota", json!([service(first, 1), service(second, 1)])),
        route(
            "/tokenquota",
            json!([service(second, 0), afterwards(service(second, 1))]),
        ),
        chosen(first),
        chosen(second),
        multi,
    ]
}

struct Bench {
    server: Server,
    envoy: Envoy,
    prometheus: SocketAddr,
}

/// Runs a case within one minute of the clock. No call of Envoy may fail.
async fn run(case: impl AsyncFn(&Bench)) {
    in_one_window(60, async || {
        let prometheus = free_address();
        let server = Server::new(LIMITS)
            .with("RESPONSE_DYNAMIC_METADATA", true)
            .with("USE_PROMETHEUS", true)
            .with("PROMETHEUS_ADDR", prometheus);
        let mut config = EnvoyConfig::new(&[server.grpc]);
        config.routes = routes();
        config
            .later_filters
            .push(json!({ "name": "lua", "typed_config": {
                "@type": "type.googleapis.com/envoy.extensions.filters.http.lua.v3.Lua",
                "default_source_code": { "inline_string": CHOOSE_UPSTREAM },
            }}));
        let (server, envoy) = tokio::join!(server.start(), config.start());
        let bench = Bench {
            server,
            envoy,
            prometheus,
        };
        case(&bench).await;
        assert_eq!(bench.envoy.errors().await, 0);
    })
    .await;
}

impl Bench {
    /// Checks that exactly this number of requests pass before the first refusal.
    async fn passes(&self, passed: usize, path: &str, headers: &[(&str, &str)]) {
        let expected = [vec![200; passed], vec![429]].concat();
        let statuses = self.envoy.statuses(passed + 1, path, headers).await;
        assert_eq!(statuses, expected, "{path} {headers:?}");
    }

    /// Sends the request with this number, and waits for Envoy's second call, which follows the reply.
    async fn send_and_settle(&self, number: u64, path: &str) -> Reply {
        let reply = self.envoy.send(path, &[]).await;
        if reply.status == 200 {
            let calls = "ratelimit_server.ShouldRateLimit.total_requests";
            self.server.metric_reaches(calls, 2 * number).await;
        }
        reply
    }
}

const FOO: (&str, &str) = ("x-foo", "any");
const SHADY: [(&str, &str); 2] = [FOO, ("x-baz", "shady")];
const SOURCE: (&str, &str) = ("x-source_cluster", "proxy");
const PERSON: (&str, &str) = ("x-bar", "bkthomps");
const CLUSTER: (&str, &str) = ("x-destination_cluster", "bkthomps");

#[tokio::test]
async fn simple_get() {
    run(async |bench| {
        let reply = bench.envoy.send("/twoheader", &SHADY).await;
        assert_eq!(reply.status, 200);
        assert_eq!(reply.headers["x-ratelimit-limit"], "3, 3;w=60");
        assert_eq!(reply.headers["x-ratelimit-remaining"], "2");
        let reset: u64 = reply.headers["x-ratelimit-reset"].parse().unwrap();
        assert!((1..=60).contains(&reset), "{reset}");
    })
    .await;
}

#[tokio::test]
async fn trigger_ratelimit() {
    let headers = [FOO, ("x-baz", "not-so-shady")];
    run(async |bench| bench.passes(3, "/twoheader", &headers).await).await;
}

#[tokio::test]
async fn trigger_shadow_mode_key() {
    run(async |bench| {
        for remaining in ["2", "1", "0", "0", "0", "0"] {
            let reply = bench.envoy.send("/twoheader", &SHADY).await;
            assert_eq!(reply.status, 200);
            assert_eq!(reply.headers["x-ratelimit-remaining"], remaining);
        }
    })
    .await;
}

#[tokio::test]
async fn value_included_in_stats_key_when_unspecified() {
    run(async |bench| {
        let headers = [("x-unspec", "unspecified_value")];
        bench.passes(2, "/unspec", &headers).await;
        let page = http(bench.prometheus, "/metrics", &[], "").await.unwrap();
        let lines = page.body.lines();
        let found = lines.filter(|line| line.contains("over_limit") && line.contains("unspec_"));
        let series = "ratelimit_service_rate_limit_over_limit\
                      {domain=\"edge\",key1=\"unspec_unspecified_value\"} 1";
        assert_eq!(found.collect::<Vec<_>>(), [series]);
    })
    .await;
}

#[tokio::test]
async fn replaces_a_ban() {
    run(async |bench| {
        let banned = ("x-bar", "banned");
        bench.passes(0, "/twoheader", &[FOO, banned]).await;
        let headers = [FOO, banned, SOURCE, ("x-destination_cluster", "override")];
        bench.passes(2, "/fourheader", &headers).await;
    })
    .await;
}

#[tokio::test]
async fn replaces_without_counting() {
    run(async |bench| {
        let headers = [FOO, PERSON, SOURCE, CLUSTER];
        bench.passes(2, "/fourheader", &headers).await;
        bench.passes(1, "/twoheader", &[FOO, PERSON]).await;
    })
    .await;
}

#[tokio::test]
async fn replaces_two_limits() {
    run(async |bench| {
        let headers = [FOO, PERSON, SOURCE, CLUSTER, ("x-category", "account")];
        bench.passes(4, "/fiveheader", &headers).await;
        bench.passes(2, "/fourheader", &headers).await;
        bench.passes(1, "/twoheader", &headers).await;
    })
    .await;
}

#[tokio::test]
async fn quota() {
    run(async |bench| bench.passes(2, "/quota", &[]).await).await;
}

#[tokio::test]
async fn token_quota() {
    run(async |bench| {
        for (number, status) in (1..).zip([200, 200, 200, 429]) {
            let reply = bench.send_and_settle(number, "/tokenquota").await;
            assert_eq!(reply.status, status, "request {number}");
        }
    })
    .await;
}

#[tokio::test]
async fn multiservice_token_quota() {
    run(async |bench| {
        for (number, service) in (1..).zip([1, 1, 2, 2, 2]) {
            let reply = bench.send_and_settle(number, "/multi").await;
            assert_eq!(reply.headers["x-upstream"], format!("service_{service}"));
        }
        bench.passes(0, "/multi", &[]).await;
    })
    .await;
}

#[tokio::test]
async fn envoy_reports_windows_and_buckets_in_its_headers() {
    let file = limits(
        "- {key: tenant, rate_limit: {unit: second, requests_per_unit: 50}}
         - {key: tenant, <2, unit_multiplier: 2, name: long>}
         - {key: tenant, value: bursty, rate_limit: {unit: day, requests_per_unit: 24, burst: 3}}",
    );
    let server = Server::new(&file).with("LIMIT_PER_UNIT_HEADERS_ENABLED", true);
    let config = EnvoyConfig::new(&[server.grpc]);
    let (_server, envoy) = tokio::join!(server.start(), config.start());
    for (status, remaining) in [(200, "1"), (200, "0"), (429, "0")] {
        let reply = envoy.send("/", &[("x-tenant", "acme")]).await;
        assert_eq!(reply.status, status);
        assert_eq!(
            reply.headers["x-ratelimit-limit"],
            r#"2, 2;w=63072000;name="long""#
        );
        assert_eq!(reply.headers["x-ratelimit-remaining"], remaining);
        assert_eq!(reply.headers["ratelimit-limit-seconds"], "50");
        assert_eq!(reply.headers["ratelimit-remaining-2-years"], remaining);
    }
    // The reset is the time until the bucket is full, and after a refusal until its next token.
    for (status, remaining, hours) in [(200, "2", 1), (200, "1", 2), (200, "0", 3), (429, "0", 1)] {
        let reply = envoy.send("/", &[("x-tenant", "bursty")]).await;
        assert_eq!(reply.status, status);
        assert_eq!(reply.headers["x-ratelimit-limit"], "24, 24;w=86400");
        assert_eq!(reply.headers["x-ratelimit-remaining"], remaining);
        let reset: u64 = reply.headers["x-ratelimit-reset"].parse().unwrap();
        assert_eq!(reset.div_ceil(3_600), hours);
    }
}

#[tokio::test]
async fn envoy_limits_prefixes_and_logs_the_limits_that_were_over() {
    let file = limits(
        "- {key: remote_address, value: 192.0.2.0/24, match: prefix, share_threshold: true, <1, name: office>}
         - {key: remote_address, value: '2001:db8::/32', match: prefix, shadow_mode: true, <0, name: trial>}",
    );
    let server = Server::new(&file)
        .with("RESPONSE_DYNAMIC_METADATA", true)
        .with("LIMIT_REQUEST_HEADERS_ENABLED", true)
        .with("LIMIT_REQUEST_LIMIT_HEADER", "x-quota");
    let mut config = EnvoyConfig::new(&[server.grpc]);
    config.routes = vec![route(
        "/",
        json!([{ "actions": [{ "remote_address": {} }] }]),
    )];
    config.access_log = Some(
        "%REQ(x-forwarded-for)% %REQ(x-quota)% %DYNAMIC_METADATA(envoy.filters.http.ratelimit:overLimits)%\n",
    );
    let (_server, envoy) = tokio::join!(server.start(), config.start());
    for (client, status) in [("192.0.2.1", 200), ("192.0.2.2", 429), ("2001:db8::1", 200)] {
        let reply = envoy.send("/", &[("x-forwarded-for", client)]).await;
        assert_eq!(reply.status, status, "{client}");
    }
    assert_eq!(envoy.logged("192.0.2.1 ").await, "1 -");
    for (start, name, is_shadow) in [
        ("192.0.2.2 - ", "office", false),
        ("2001:db8::1 0 ", "trial", true),
    ] {
        let over: Value = serde_json::from_str(&envoy.logged(start).await).unwrap();
        assert_eq!(over[0]["name"], name);
        assert_eq!(over[0]["shadowMode"], is_shadow);
    }
}
