//! `with_limits`.

use std::time::Instant;

use serde_json::json;

use super::{
    client::{Redis, file},
    post, start,
};

const HOUR_MS: u64 = 3_600_000;

#[tokio::test]
async fn a_bucket_reports_the_time_until_it_is_full_or_unblocked() {
    let rate = "per = 'to'; rate = '1 requests/h'; burst = '5 requests'";
    for (block, refused) in [
        ("", (2, 3)),
        ("block_for = '1min'", (2, 3)),
        ("block_for = '9h'", (2, 9)),
    ] {
        let gate = start(&file(&[("slow", &format!("{rate}; {block}"))])).await;
        let mut redis = Redis::to(&gate).await;
        let begun = Instant::now();
        for (verb, cost, (remaining, hours)) in [
            ("PEEK", 1, (5, 0)),
            ("TAKE", 3, (2, 3)),
            ("PEEK", 1, (2, 3)),
            ("TAKE", 99, (2, 3)),
            ("TAKE", 4, refused),
        ] {
            let reply = redis
                .call(format!("WEIR.{verb} send to ada cost {cost} with_limits 1"))
                .await;
            let reset_ms = reply[6][0][3].as_u64().unwrap();
            assert_eq!(reply[6], json!([["slow", 5, remaining, reset_ms]]));
            let is_right =
                u128::from(reset_ms.abs_diff(hours * HOUR_MS)) <= begun.elapsed().as_millis() + 1;
            assert!(is_right, "{block} {verb} {cost}: {reply}");
        }
    }
}

#[tokio::test]
async fn only_a_call_that_asks_gets_its_enforced_limits() {
    let gate = start(&file(&[
        ("trial", "quota = '1 requests/month'; mode = 'shadow'"),
        (
            "slots",
            "concurrent = '2 requests'; plans = { gold = '7 requests' }",
        ),
    ]))
    .await;
    let limits = json!([{ "name": "slots", "size": 7, "remaining": 7, "reset_ms": 0 }]);
    for (value, expected) in [
        (json!(true), Some(&limits)),
        (json!(1), Some(&limits)),
        (json!(false), None),
    ] {
        let body = json!({ "action": "send", "plan": "gold", "with_limits": value });
        assert_eq!(
            post(gate.api_http(), "/v1/peek", &body.to_string())
                .await
                .json()
                .get("limits"),
            expected
        );
    }
    let mut redis = Redis::to(&gate).await;
    assert_eq!(
        redis.call("WEIR.PEEK send with_limits 0").await.get(6),
        None
    );
    redis
        .expect(&[("WEIR.PEEK send with_limits 2", "-expected 1 or 0")])
        .await;
}

#[tokio::test]
async fn an_attribute_wins_over_a_field_of_its_name() {
    let requests = file(&[("all", "per = 'idempotency_key'; quota = '9 requests/month'")]);
    let gate = start(&requests.replace("'to', 'topic'", "'with_limits', 'idempotency_key'")).await;
    let mut redis = Redis::to(&gate).await;
    for left in [8, 7] {
        assert_eq!(
            redis
                .call("WEIR.TAKE send with_limits 1 idempotency_key a")
                .await,
            json!([1, left, 0, "all", "", ""])
        );
    }
}
