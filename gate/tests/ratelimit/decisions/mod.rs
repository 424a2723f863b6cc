//! Matching, modes, counting, errors, headers and metadata, over gRPC and JSON.

mod additions;

use std::time::SystemTime;

use serde_json::{Value, json};
use tonic::Code as GrpcCode;
use weir_ratelimit::wire::ratelimit::{
    Code, DescriptorStatus, Override, RateLimit, RateLimitRequest, RateLimitResponse,
    rate_limit_service_client::RateLimitServiceClient,
};

use super::support::{EnvoyConfig, Server, http, in_one_window, limits, request, until};

const MONTH: i32 = 5;
const YEAR: i32 = 6;
const MINUTE: i32 = 2;

/// Returns the overall code, then `CODE REMAINING/LIMIT` of each status.
fn summary(response: &RateLimitResponse) -> String {
    let word = |code| match code {
        Code::Ok => "ok",
        Code::OverLimit => "over",
        Code::Unknown => "unknown",
    };
    let status = |status: &DescriptorStatus| {
        let limit = status.current_limit.as_ref();
        assert_eq!(limit.is_some(), status.duration_until_reset.is_some());
        let limit = limit.map_or("-".to_owned(), |limit| limit.requests_per_unit.to_string());
        format!("{} {}/{limit}", word(status.code()), status.limit_remaining)
    };
    let statuses: Vec<String> = response.statuses.iter().map(status).collect();
    format!("{}: {}", word(response.overall_code()), statuses.join(", "))
}

async fn expect(server: &Server, request: RateLimitRequest, expected: &str) {
    let response = server.ask(request.clone()).await.unwrap();
    assert_eq!(summary(&response), expected, "{request:?}");
}

/// Sends the requests in order.
async fn expect_all(server: Server, cases: &[(&str, &str)]) -> Server {
    let server = server.start().await;
    for (descriptors, expected) in cases {
        expect(&server, request(descriptors), expected).await;
    }
    server
}

async fn json_answer(server: &Server, request: &Value) -> (u16, Value) {
    let reply = http(server.http, "/json", &[], &request.to_string())
        .await
        .unwrap();
    assert_eq!(
        reply.headers["content-type"], "application/json",
        "{reply:?}"
    );
    (reply.status, serde_json::from_str(&reply.body).unwrap())
}

#[tokio::test]
async fn descriptors_find_their_limit() {
    let file = limits(
        "- {key: a_b, <10>}
         - {key: k, <20>}
         - {key: k, value: 'x*', <30>}
         - {key: k, value: 'xy*', <40>}
         - {key: k, value: xyz, <50>}
         - {key: k, value: '*m*n', <60>}
         - {key: e, value: '*', <70>}
         - {key: 'p*', <80>}
         - {key: two, descriptors: [{key: b, <90>}]}
         - {key: two, value: v, descriptors: [{key: c, <100>}]}",
    );
    let cases = [
        ("a=b", "ok: ok 9/10"),
        ("k=other", "ok: ok 19/20"),
        ("k=", "ok: ok 19/20"),
        // The first pattern wins over later ones and the bare key, but not over an exact value.
        ("k=xy1", "ok: ok 29/30"),
        ("k=xyz", "ok: ok 49/50"),
        ("k=1m2n", "ok: ok 59/60"),
        ("k=1m2n3", "ok: ok 19/20"),
        ("e=", "ok: ok 69/70"),
        ("path=any", "ok: ok 79/80"),
        ("two=1,b=1", "ok: ok 89/90"),
        ("two=v,c=1", "ok: ok 99/100"),
        // There is no backtracking, and only the last entry's limit applies.
        ("two=v,b=1", "ok: ok 0/-"),
        ("two=1", "ok: ok 0/-"),
        ("k=1,b=1", "ok: ok 0/-"),
        ("b=1 K=1 nothing", "ok: ok 0/-, ok 0/-, ok 0/-"),
    ];
    expect_all(Server::new(&file), &cases).await;
}

#[tokio::test]
async fn equal_values_share_a_counter() {
    let file = limits(
        "- {key: ip, <5>}
         - {key: own, value: 'f/*', <5>}
         - {key: all, value: 'f/*', share_threshold: true, <5>, descriptors: [{key: user, <5>}]}",
    );
    let cases = [
        ("ip=1 ip=2 ip=1", "ok: ok 4/5, ok 4/5, ok 3/5"),
        ("own=f/a own=f/b", "ok: ok 4/5, ok 4/5"),
        ("all=f/a all=f/b all=f/*", "ok: ok 4/5, ok 3/5, ok 2/5"),
        (
            "all=f/a,user=1 all=f/b,user=1 all=f/b,user=2",
            "ok: ok 4/5, ok 3/5, ok 4/5",
        ),
    ];
    let server = Server::new(&file);
    let other = file.replace("edge", "other");
    std::fs::write(server.limits_directory().join("other.yaml"), other).unwrap();
    let server = expect_all(server, &cases).await;
    for (domain, expected) in [("other", "ok: ok 4/5"), ("unknown", "ok: ok 0/-")] {
        let mut request = request("ip=1");
        request.domain = domain.to_owned();
        expect(&server, request, expected).await;
    }
}

#[tokio::test]
async fn a_value_that_is_not_utf_8_is_limited() {
    let server = Server::new(&limits("- {key: k, <1>}")).start().await;
    for (byte, expected) in [
        (0xFF, "ok: ok 0/1"),
        (0xFE, "ok: ok 0/1"),
        (0xFF, "over: over 0/1"),
    ] {
        let mut request = request("k=");
        request.descriptors[0].entries[0].value = vec![byte];
        expect(&server, request, expected).await;
    }
}

const MODES: &str = "
    - {key: one, <1>}
    - {key: nine, <9>}
    - {key: named, rate_limit: {unit: year, requests_per_unit: 2, name: n}}
    - {key: free, rate_limit: {unlimited: true}}
    - {key: vip, rate_limit: {unlimited: true, replaces: [name: n]}}
    - {key: shadow, shadow_mode: true, <0>}
    - {key: q1, quota_mode: true, <1>}
    - {key: q2, quota_mode: true, <2>}
    - {key: zero, <0>}";

#[tokio::test]
async fn several_descriptors_make_one_answer() {
    let cases = [
        ("one=a nine=a", "ok: ok 0/1, ok 8/9"),
        // A refused call counts on every descriptor.
        ("one=a nine=a", "over: over 0/1, ok 7/9"),
        ("free=a", "ok: ok 4294967295/-"),
        ("named=a vip=a", "ok: ok 0/-, ok 4294967295/-"),
        ("named=a", "ok: ok 1/2"),
        ("shadow=a", "ok: ok 0/0"),
        ("q1=a q2=a", "ok: ok 0/1, ok 1/2"),
        ("q1=a q2=a", "ok: over 0/1, ok 0/2"),
        ("q1=a q2=a nine=a", "over: over 0/1, over 0/2, ok 6/9"),
        ("q1=b zero=a", "over: ok 0/1, over 0/0"),
    ];
    expect_all(Server::new(&limits(MODES)), &cases).await;
}

#[tokio::test]
async fn variables_change_the_modes() {
    let server = |name| Server::new(&limits(MODES)).with(name, true);
    let quotas = [
        ("zero=a nine=a", "ok: over 0/0, ok 8/9"),
        ("zero=a none=a", "ok: over 0/0, ok 0/-"),
        ("zero=a free=a", "over: over 0/0, ok 4294967295/-"),
    ];
    expect_all(server("QUOTA_MODE"), &quotas).await;
    let stops = [
        ("one=a nine=a", "ok: ok 0/1, ok 8/9"),
        ("one=a nine=a", "over: over 0/1, ok 8/9"),
        ("one=a nine=a", "over: over 0/1, ok 8/9"),
        ("nine=a", "ok: ok 7/9"),
    ];
    expect_all(server("STOP_CACHE_KEY_INCREMENT_WHEN_OVERLIMIT"), &stops).await;
    let shadows = [("zero=a", "ok: over 0/0"), ("one=a", "ok: ok 0/1")];
    let server = expect_all(server("SHADOW_MODE"), &shadows).await;
    assert_eq!(
        server.metric("ratelimit.service.global_shadow_mode").await,
        1
    );
}

#[tokio::test]
async fn hits_are_added_before_the_comparison() {
    let server = Server::new(&limits("- {key: k, <10>}")).start().await;
    // The hits of the request, those of the descriptor, and their sign.
    for (shared, own, is_negative, expected) in [
        (0, None, false, "ok: ok 9/10"),
        (3, None, false, "ok: ok 6/10"),
        (3, Some(0), false, "ok: ok 6/10"),
        (3, Some(6), false, "ok: ok 0/10"),
        (0, Some(0), false, "ok: ok 0/10"),
        (0, Some(5), false, "over: over 0/10"),
        (0, Some(0), false, "over: over 0/10"),
        (0, Some(0), true, "ok: ok 0/10"),
        (0, Some(1), true, "ok: ok 0/10"),
        (6, None, true, "ok: ok 2/10"),
        (0, Some(u64::MAX), true, "ok: ok 10/10"),
        (0, Some(u64::MAX), false, "over: over 0/10"),
        (0, Some(u64::MAX), false, "over: over 0/10"),
    ] {
        let mut request = request("k=v");
        request.hits_addend = shared;
        request.descriptors[0].hits_addend = own;
        request.descriptors[0].is_negative_hits = is_negative;
        expect(&server, request, expected).await;
    }
}

fn overridden(descriptors: &str, unit: i32, unit_multiplier: Option<u32>) -> RateLimitRequest {
    let mut request = request(descriptors);
    request.descriptors.last_mut().unwrap().limit = Some(Override {
        requests_per_unit: 1,
        unit,
        unit_multiplier,
    });
    request
}

#[tokio::test]
async fn an_override_has_no_modes_and_needs_the_domain() {
    let server = Server::new(&limits(MODES)).start().await;
    for expected in ["ok: ok 0/1", "over: over 0/1"] {
        expect(&server, overridden("shadow=a", YEAR, None), expected).await;
        expect(&server, overridden("none=a", YEAR, None), expected).await;
    }
    let mut elsewhere = overridden("none=a", YEAR, None);
    elsewhere.domain = "unknown".to_owned();
    expect(&server, elsewhere, "ok: ok 0/-").await;
    let response = server.ask(overridden("named=a", MINUTE, Some(10))).await;
    let expected = RateLimit {
        requests_per_unit: 1,
        unit: MINUTE,
        name: String::new(),
        unit_multiplier: Some(10),
    };
    assert_eq!(response.unwrap().statuses[0].current_limit, Some(expected));
}

#[tokio::test]
async fn windows_start_at_the_epoch() {
    let now = || SystemTime::UNIX_EPOCH.elapsed().unwrap().as_secs();
    let server = Server::new(&limits(MODES)).start().await;
    let days = |days: u64| days * 86_400;
    for (unit, multiplier, seconds) in [
        (1, None, 1),
        (MINUTE, Some(10), 600),
        (3, None, 3_600),
        (4, None, days(1)),
        (MONTH, None, days(30)),
        (YEAR, None, days(365)),
        (7, None, days(7)),
    ] {
        let before = now();
        let response = server.ask(overridden("k=v", unit, multiplier)).await;
        let reset = response.unwrap().statuses[0].duration_until_reset.unwrap();
        let mut possible = (before..=now()).map(|time| seconds - time % seconds);
        assert!(
            possible.any(|left| left.cast_signed() == reset.seconds),
            "{unit}: {reset}"
        );
        assert_eq!(reset.nanos, 0);
    }
}

#[tokio::test]
async fn bad_requests_get_an_error() {
    let server = Server::new("broken: [").start().await;
    let mut no_domain = request("k=v");
    no_domain.domain.clear();
    #[rustfmt::skip]
    let cases = [
        (no_domain, GrpcCode::Unknown, "rate limit domain must not be empty"),
        (request(""), GrpcCode::Unknown, "rate limit descriptor list must not be empty"),
        (request("k=v"), GrpcCode::Unknown, "no rate limit configuration loaded"),
        (overridden("k=v", 0, None), GrpcCode::InvalidArgument, "limit of descriptor 1 has no unit"),
        (overridden("k=v k=w", 99, None), GrpcCode::InvalidArgument, "limit of descriptor 2 has no unit"),
        (request(&"k=v ".repeat(1_025)), GrpcCode::InvalidArgument, "the request has 1025 descriptors, expected at most 1024"),
        (request(&format!("k={}", "v".repeat(256 << 10))), GrpcCode::ResourceExhausted, "the request is larger than 262144 bytes"),
    ];
    for (request, code, message) in cases {
        let error = server.ask(request).await.unwrap_err();
        assert_eq!((error.code(), error.message()), (code, message));
    }
    let errors = "ratelimit.service.call.should_rate_limit.service_error";
    assert_eq!(server.metric(errors).await, 6);
    #[rustfmt::skip]
    let cases = [
        (r#"{"descriptors": [{}]}"#, "domain must not be empty"),
        (r#"{"domain": "edge", "descriptors": null}"#, "list must not be empty"),
        (r#"{"domain": "edge", "descriptors": [{}]}"#, "no rate limit configuration loaded"),
        (r#"{"domain": "edge", "descriptors": [{"limit": {"unit": "UNKNOWN"}}]}"#, "has no unit"),
        (r#"{"domain": "edge", "descriptor": []}"#, "unknown field `descriptor`"),
        (r#"{"hitsAddend": -1}"#, "found -1, expected an unsigned integer of 32 bits"),
        (r#"{"hitsAddend": 1.5}"#, "found 1.5"),
        ("{\n  domain", "line 2 column 3"),
        ("", "expected a POST"),
    ];
    for (body, words) in cases {
        let reply = http(server.http, "/json", &[], body).await.unwrap();
        assert!(
            reply.status == 400 && reply.body.contains(words),
            "{body}: {reply:?}"
        );
    }
}

#[tokio::test]
async fn large_requests_do_not_exhaust_a_connection() {
    let server = Server::new(&limits("- {key: k, <99>}")).start().await;
    let mut client = RateLimitServiceClient::new(server.channel().await);
    let large = request(&format!("k={}", "v".repeat(200_000)));
    // Together they are twice the window of a connection.
    for used in 1..=42 {
        let response = client.should_rate_limit(large.clone()).await.unwrap();
        assert_eq!(response.into_inner().statuses[0].limit_remaining, 99 - used);
    }
    let at_once = (0..42).map(async |_| client.clone().should_rate_limit(large.clone()).await);
    let answers = futures::future::try_join_all(at_once).await.unwrap();
    let left = answers
        .iter()
        .map(|answer| answer.get_ref().statuses[0].limit_remaining);
    assert_eq!(left.min(), Some(99 - 2 * 42));
}

#[tokio::test]
async fn headers_describe_the_tightest_limit() {
    let server = Server::new(&limits(MODES))
        .with("LIMIT_RESPONSE_HEADERS_ENABLED", true)
        .with("LIMIT_REMAINING_HEADER", "Left");
    let server = server.start().await;
    for (descriptors, expected) in [
        ("nine=a named=a free=a", "RateLimit-Limit=2 Left=1"),
        ("one=a shadow=a", "RateLimit-Limit=1 Left=0"),
        ("zero=a one=a shadow=a", "RateLimit-Limit=1 Left=0"),
        ("q1=a one=a zero=a q1=a", "RateLimit-Limit=0 Left=0"),
        ("free=a none=a", ""),
    ] {
        let response = server.ask(request(descriptors)).await.unwrap();
        let mut headers = response.response_headers_to_add;
        if let Some(reset) = headers.pop() {
            let seconds = response.statuses[0].duration_until_reset.unwrap().seconds;
            assert_eq!(
                (&*reset.key, reset.value),
                ("RateLimit-Reset", seconds.to_string())
            );
        }
        let headers = headers
            .iter()
            .map(|one| format!("{}={}", one.key, one.value));
        assert_eq!(
            headers.collect::<Vec<_>>().join(" "),
            expected,
            "{descriptors}"
        );
    }
}

#[tokio::test]
async fn envoy_passes_on_headers_and_names() {
    let file = "{domain: edge, descriptors: [
        {key: tenant, rate_limit: {name: per-tenant, unit: week, requests_per_unit: 1}}]}";
    in_one_window(604_800, async || {
        let server = Server::new(file).with("LIMIT_RESPONSE_HEADERS_ENABLED", true);
        let config = EnvoyConfig::new(&[server.grpc]);
        let (_server, envoy) = tokio::join!(server.start(), config.start());
        for status in [200, 429] {
            let reply = envoy.send("/", &[("x-tenant", "acme")]).await;
            assert_eq!(reply.status, status);
            let limit = r#"1, 1;w=604800;name="per-tenant""#;
            assert_eq!(reply.headers["x-ratelimit-limit"], limit);
            assert_eq!(reply.headers["ratelimit-remaining"], "0");
        }
    })
    .await;
}

#[tokio::test]
async fn metadata_has_the_request_and_the_limits_that_passed() {
    let file = limits(
        "- {key: a, <9>, detailed_metric: true, metadata: {m: {x: 1, l: [yes, ~, 1.5]}, first: a}}
         - {key: b, <9>, value_to_metric: true, metadata: {m: {x: 2, z: '3'}, first: b}}
         - {key: over, <0>, metadata: {over: true}}
         - {key: free, rate_limit: {unlimited: true}, metadata: {free: true}}",
    );
    let server = Server::new(&file).with("RESPONSE_DYNAMIC_METADATA", "1");
    let server = server.start().await;
    let plain = |key| json!({ "entries": [{ "key": key, "value": "v" }] });
    let own = json!({ "limit": { "requestsPerUnit": 5, "unit": "DAY" }, "hitsAddend": "0" });
    let descriptors = json!([plain("over"), plain("a"), plain("b"), plain("free"), own]);
    let request = json!({ "domain": "edge", "hits_addend": 2, "descriptors": descriptors });
    let (status, answer) = json_answer(&server, &request).await;
    let expected = json!({
        "domain": "edge",
        "hitsAddend": 2,
        "descriptors": [
            { "entries": ["over=v"] }, { "entries": ["a=v"] }, { "entries": ["b=v"] }, { "entries": ["free=v"] },
            { "entries": [], "limit": "requests_per_unit:5 unit:DAY", "hitsAddend": 0 },
        ],
        "metadata": { "m": { "x": 1, "l": [true, null, 1.5], "z": "3" }, "first": "a" },
        "overLimits": [
            { "descriptor": 0, "path": "edge.over", "requestsPerUnit": 0, "unit": "YEAR", "shadowMode": false },
        ],
    });
    assert_eq!((status, &answer["dynamicMetadata"]), (429, &expected));
}

#[tokio::test]
async fn json_has_the_form_of_protocol_buffers() {
    let server = Server::new(&limits(MODES)).start().await;
    let entries = |key| json!({ "entries": [{ "key": key }] });
    let request = json!({ "domain": "edge", "descriptors": [entries("named"), entries("none")] });
    let limit = json!({ "name": "n", "requestsPerUnit": 2, "unit": "YEAR" });
    for (status, code, remaining) in [
        (200, "OK", Some(1)),
        (200, "OK", None),
        (429, "OVER_LIMIT", None),
    ] {
        let answer = json_answer(&server, &request).await;
        let reset = answer.1["statuses"][0]["durationUntilReset"]
            .as_str()
            .unwrap();
        assert!(
            reset.strip_suffix('s').unwrap().parse::<u32>().is_ok(),
            "{reset}"
        );
        let mut first = json!({ "code": code, "currentLimit": limit, "durationUntilReset": reset });
        if let Some(remaining) = remaining {
            first["limitRemaining"] = remaining.into();
        }
        let expected = json!({ "overallCode": code, "statuses": [first, { "code": "OK" }] });
        assert_eq!(answer, (status, expected));
    }
}

/// Returns the status and the dynamic metadata of the response to a [`request`].
async fn metadata(server: &Server, descriptors: &str) -> (u16, Value) {
    let descriptors = descriptors.split(' ').map(|entries| {
        let entries = entries.split(',').filter_map(|entry| entry.split_once('='));
        let entries: Value = entries
            .map(|(key, value)| json!({ "key": key, "value": value }))
            .collect();
        json!({ "entries": entries })
    });
    let request = json!({ "domain": "edge", "descriptors": descriptors.collect::<Value>() });
    let (status, mut answer) = json_answer(server, &request).await;
    (status, answer["dynamicMetadata"].take())
}

#[tokio::test]
async fn one_quota_uses_up_the_group_of_its_backend_and_model() {
    let file = limits(
        "- {key: backend_name, <9>, descriptors: [{key: model_name_override, quota_mode: true, <99>,
           metadata: {open: true}, descriptors: [{key: user, quota_mode: true, <1>},
           {key: trial, quota_mode: true, shadow_mode: true, <0>}]}]}",
    );
    let server = Server::new(&file).with("RESPONSE_DYNAMIC_METADATA", true);
    let server = server.start().await;
    let group = |model| {
        let both = format!("backend_name=b,model_name_override={model}");
        format!("{both} {both},user=1 {both},trial=1")
    };
    let backend = |model| json!({ "backend_name": "b", "model_name_override": model });
    for (models, status, passed) in [
        (["y", "x"], 200, json!([backend("y"), backend("x")])),
        (["x", "z"], 200, json!([backend("z")])),
        (["y", "z"], 429, Value::Null),
    ] {
        let (found, fields) = metadata(&server, &models.map(group).join(" ")).await;
        assert_eq!((found, &fields["passedBackends"]), (status, &passed));
        assert_eq!(fields["metadata"].is_null(), passed.is_null());
    }
    let (_, without_quota) = metadata(&server, "backend_name=b").await;
    assert_eq!(without_quota.get("passedBackends"), None);
}

#[tokio::test]
async fn metadata_names_each_window_that_was_over_in_global_shadow_mode() {
    let file = limits("- {key: k, <1, name: a>}\n- {key: k, <3, unit_multiplier: 2, burst: 1>}");
    let server = Server::new(&file).with("RESPONSE_DYNAMIC_METADATA", true);
    let server = server.with("SHADOW_MODE", true).start().await;
    assert_eq!(metadata(&server, "k=1").await.1.get("overLimits"), None);
    let (status, fields) = metadata(&server, "k=2 k=1").await;
    let expected = json!([
        { "descriptor": 1, "path": "edge.k", "name": "a", "requestsPerUnit": 1, "unit": "YEAR", "shadowMode": true },
        { "descriptor": 1, "path": "edge.k", "requestsPerUnit": 3, "unit": "YEAR", "unitMultiplier": 2, "burst": 1,
          "shadowMode": true },
    ]);
    assert_eq!((status, &fields["overLimits"]), (200, &expected));
}

#[tokio::test]
async fn single_months_can_follow_the_calendar() {
    const DAY: u64 = 86_400;
    let now = || SystemTime::UNIX_EPOCH.elapsed().unwrap().as_secs();
    let file = limits("- {key: k, rate_limit: {unit: month, requests_per_unit: 1}}");
    let server = Server::new(&file).with("USE_CALENDAR_MONTH_RATE_LIMIT", true);
    let server = server.start().await;
    for (request, follows_calendar) in [
        (request("k=1"), true),
        (overridden("k=2", MONTH, Some(1)), true),
        (overridden("k=3", MONTH, Some(2)), false),
    ] {
        let end = |time: u64| match follows_calendar {
            true => weir_model::time::month_of(time / DAY).1 * DAY,
            false => (time + 1).next_multiple_of(60 * DAY),
        };
        let before = now();
        let response = server.ask(request).await.unwrap();
        let reset = response.statuses[0].duration_until_reset.unwrap().seconds;
        assert!((before..=now()).any(|time| end(time) - time == reset.cast_unsigned()));
    }
}

#[tokio::test]
async fn headers_describe_the_tightest_limit_of_each_unit() {
    let file = limits(
        "- {key: a, <9>}
         - {key: b, rate_limit: {unit: second, requests_per_unit: 7}}
         - {key: b, <5>}
         - {key: b, <8, unit_multiplier: 2>}",
    );
    let server = Server::new(&file).with("LIMIT_PER_UNIT_HEADERS_ENABLED", true);
    let server = server.start().await;
    let response = server.ask(request("a=1 none=1 b=1 a=2")).await.unwrap();
    let headers = response.response_headers_to_add.iter();
    let headers = headers.map(|one| format!("{}={}", one.key, one.value));
    let expected = [
        "RateLimit-Limit-Years=5",
        "RateLimit-Remaining-Years=4",
        "RateLimit-Limit-Seconds=7",
        "RateLimit-Remaining-Seconds=6",
        "RateLimit-Limit-2-Years=8",
        "RateLimit-Remaining-2-Years=7",
    ];
    assert_eq!(headers.collect::<Vec<_>>(), expected);
    assert_eq!(response.request_headers_to_add, []);
}

#[tokio::test]
async fn the_debug_log_explains_each_descriptor() {
    let file = limits(&format!("{MODES}\n- {{key: inner}}"));
    let server = Server::new(&file).with("LOG_LEVEL", "debug").start().await;
    let known = overridden(
        "nine=a zero=a one=a,typo=b inner=a named=a vip=a own=a",
        YEAR,
        None,
    );
    let mut unknown = request("k=");
    unknown.domain = "other\n".to_owned();
    unknown.descriptors[0].entries[0].value = "two\nlines".into();
    for request in [known, unknown] {
        server.ask(request).await.unwrap();
    }
    // A thread writes the log, so a line may follow its response.
    for words in [
        r#"OVER_LIMIT for domain "edge"; descriptor (nine="a") hits=1: limit [edge.nine: unit=YEAR"#,
        "] has 8 left;",
        "] is over;",
        r#"nothing matches entry 2 (typo="b");"#,
        "the match of its last entry has no `rate_limit`;",
        "] is replaced;",
        "edge.vip is unlimited;",
        "override [unit=YEAR requests_per_unit=1] has 0 left",
        r#""other\n"; descriptor (k="two\nlines") hits=1: no limit, because the domain is unknown"#,
    ] {
        until(words, async || server.log().contains(words)).await;
    }
}
