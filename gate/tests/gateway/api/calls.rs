//! The limits of actions.

use std::time::Instant;

use super::{
    client::{Redis, file, summary},
    start,
};
use crate::gateway::support::{Backend, Gate};

#[tokio::test]
async fn a_call_charges_all_limits_or_none_and_a_peek_charges_nothing() {
    let gate = start(&file(&[
        ("each", "per = 'to'; quota = '2 requests/month'"),
        ("all", "quota = '4 requests/month'"),
    ]))
    .await;
    let mut redis = Redis::to(&gate).await;
    redis
        .expect(&[
            ("WEIR.PEEK send to a", "allowed 2 each"),
            ("WEIR.TAKE send to a", "allowed 1 each"),
            ("WEIR.PEEK send to a cost 2", "over_limit 1 each"),
            ("weir.take send to a COST 2", "over_limit 1 each"),
            ("WEIR.TAKE send to a cost 0", "allowed 1 each"),
            ("WEIR.PEEK send to b cost 3", "too_large 2 each"),
            ("WEIR.TAKE send to b cost 3", "too_large 2 each"),
            ("WEIR.TAKE send to b cost 2", "allowed 0 each"),
            ("WEIR.TAKE send to c cost 2", "over_limit 1 all"),
            ("WEIR.TAKE send to c", "allowed 0 all"),
        ])
        .await;
    for (series, count) in [
        (r#"weir_action_calls_total{verdict="allowed"}"#, 4.0),
        (r#"weir_action_calls_total{verdict="refused"}"#, 3.0),
        (
            r#"weir_request_limit_total{limit="all",verdict="admitted"}"#,
            4.0,
        ),
        (
            r#"weir_request_limit_total{limit="all",verdict="refused"}"#,
            1.0,
        ),
    ] {
        assert_eq!(gate.metric(series).await, count, "{series}");
    }
}

#[tokio::test]
async fn a_mistake_names_its_cause_and_counts_nothing() {
    let gate = start(&file(&[
        ("all", "quota = '1 requests/month'"),
        ("each", "per = 'customer'; quota = '5 requests/month'"),
    ]))
    .await;
    let mut redis = Redis::to(&gate).await;
    redis
        .expect(&[
            ("WEIR.TAKE", "-expected WEIR.TAKE ACTION"),
            ("WEIR.TAKE send customer", "-expected WEIR.TAKE ACTION"),
            ("WEIR.TAKE sned customer a", "-did you mean \"send\""),
            ("WEIR.TAKE x\r\n+OK", r#"-unknown action "x\r\n+OK""#),
            ("WEIR.TAKE send", "-\"customer\" is missing"),
            ("WEIR.PEEK send", "-\"customer\" is missing"),
            ("WEIR.TAKE send customer ", "-\"customer\" is missing"),
            ("WEIR.TAKE send customer a customer b", "-appears twice"),
            ("WEIR.TAKE send customer a colour red", "-one of to, topic"),
            ("WEIR.TAKE send customer a cost -1", "-a whole number"),
            ("WEIR.TAKE send customer a tokens 1.5", "-a whole number"),
            ("WEIR.TAKE send customer a address ::1:x", "-an IP address"),
            ("WEIR.TAKE send customer a hold 30", "-with a unit"),
            ("WEIR.TAKE send customer a hold 61min", "-at most 1h"),
            ("WEIR.TAKE send customer a hold 1h", "allowed 0 all"),
        ])
        .await;
}

#[tokio::test]
async fn different_values_have_different_counters() {
    let gate = start(&file(&[(
        "each",
        "per = ['to', 'topic', 'user']; quota = '1 requests/month'",
    )]))
    .await;
    let mut redis = Redis::to(&gate).await;
    for expected in ["allowed 0 each", "over_limit 0 each"] {
        for fields in [
            &b"to a,b topic c user u"[..],
            b"to a topic b,c user u",
            b"to a%2Cb topic c user u",
            b"to \xfe topic c user u",
            b"to \xff topic c user u",
            b"to a topic c user x/y/u",
            b"to a topic c user y/u customer x",
            b"to a topic c user u customer x/y",
        ] {
            let reply = redis.call([b"WEIR.TAKE send ", fields].concat()).await;
            assert_eq!(summary(&reply), expected, "{}", fields.escape_ascii());
        }
    }
}

#[tokio::test]
async fn plans_and_networks_select_limits_and_a_shadow_refuses_nothing() {
    let plans = "per = 'customer'; quota = '1 requests/month'; except = { from = ['192.0.2.0/24'] }; \
        plans = { gold = '9 requests/month', own = 'unlimited' }";
    let gate = start(&file(&[
        (
            "trial",
            "per = 'to'; quota = '1 requests/month'; mode = 'shadow'",
        ),
        ("paid", plans),
    ]))
    .await;
    let mut redis = Redis::to(&gate).await;
    redis
        .expect(&[
            ("WEIR.TAKE send customer a", "-\"address\" is missing"),
            (
                "WEIR.TAKE send customer a address 192.0.2.1 to x",
                "allowed -1",
            ),
            (
                "WEIR.TAKE send customer a address ::1 to x",
                "allowed 0 paid",
            ),
            (
                "WEIR.TAKE send customer a address ::1 plan other",
                "over_limit 0 paid",
            ),
            (
                "WEIR.TAKE send customer a address ::1 plan gold",
                "allowed 7 paid",
            ),
            (
                "WEIR.TAKE send customer a address ::1 plan own",
                "allowed -1",
            ),
            (
                "WEIR.TAKE send customer b address ::1 cost 99999999999999999999",
                "too_large 1 paid",
            ),
        ])
        .await;
    assert_eq!(
        gate.metric(r#"weir_request_limit_total{verdict="would_refuse"}"#)
            .await,
        1.0
    );
}

#[tokio::test]
async fn the_caller_does_the_waiting() {
    let gate = start(&file(&[(
        "pace",
        "rate = '1 requests/min'; burst = '1 requests'; wait = '60s'",
    )]))
    .await;
    let mut redis = Redis::to(&gate).await;
    let begun = Instant::now();
    for (allowed, most_ms) in [(1, 0), (1, 60_000), (0, 120_000)] {
        for command in ["WEIR.PEEK send", "WEIR.TAKE send"] {
            let reply = redis.call(command).await;
            let possible = most_ms - begun.elapsed().as_millis() as i64 - 1..=most_ms;
            assert!(
                reply[0] == allowed && possible.contains(&reply[2].as_i64().unwrap()),
                "{command}: {reply}"
            );
        }
    }
}

#[tokio::test]
async fn a_limit_with_routes_and_actions_has_one_counter_for_both() {
    let backend = Backend::echo().await;
    let limits = file(&[
        (
            "both",
            "routes = ['all']; per = 'address'; quota = '3 requests/month'",
        ),
        ("calls", "quota = '0 tokens/month'"),
    ]);
    let gate = Gate::new(&backend.requests(&limits.replace("version = 2", "")));
    let gate = gate
        .set("client.trusted_proxies", "['127.0.0.0/8']")
        .with_api()
        .start()
        .await;
    let client = [("x-forwarded-for", "2001:db8::1")];
    assert_eq!(gate.get("/", &client).await.status, 200);
    let mut redis = Redis::to(&gate).await;
    redis
        .expect(&[(
            "WEIR.TAKE send address 2001:db8::2 cost 2 tokens 0",
            "allowed 0 both",
        )])
        .await;
    assert_eq!(gate.get("/", &client).await.status, 429);
}

#[tokio::test]
async fn one_address_cannot_fill_the_table_and_a_full_table_is_no_error() {
    let requests = file(&[("each", "per = 'to'; quota = '1 requests/month'")]);
    let gate = Gate::new(&requests)
        .with("WEIR_MAX_KEYS", 100)
        .with_api()
        .start()
        .await;
    let mut redis = Redis::to(&gate).await;
    for number in 0..200 {
        redis
            .call(format!("WEIR.TAKE send to {number} address 192.0.2.1"))
            .await;
    }
    redis
        .expect(&[("WEIR.TAKE send to a address 203.0.113.1", "allowed 0 each")])
        .await;
    for number in 200..300 {
        redis.call(format!("WEIR.TAKE send to {number}")).await;
    }
    redis
        .expect(&[
            ("WEIR.TAKE send to b", "too_many_keys 0 each"),
            ("WEIR.PEEK send to b", "too_many_keys 0 each"),
        ])
        .await;
}
