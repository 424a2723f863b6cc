//! `idempotency_key`.

use serde_json::json;

use super::{
    client::{Redis, encode, file},
    post,
    reload::reload_completely,
    start,
};
use crate::gateway::support::Gate;

const THREE: (&str, &str) = ("all", "quota = '3 requests/month'");

#[tokio::test]
async fn a_repetition_gets_the_first_reply_on_both_ports_and_after_a_reload() {
    const TAKE: &str = "WEIR.TAKE send customer acme hold 1h with_limits 1 idempotency_key k";
    let gate = start(&file(&[THREE])).await;
    let mut redis = Redis::to(&gate).await;
    let first = redis.call(TAKE).await;
    let body = json!({ "idempotency_key": "k", "action": "send", "with_limits": true, "HOLD": "1h", "customer": "acme" });
    let again = post(gate.api_http(), "/v1/take", &body.to_string()).await;
    assert_eq!(again.json()["ticket"], first[5]);
    assert!(
        again
            .header("ratelimit")
            .unwrap()
            .starts_with("\"all\";r=2")
    );
    reload_completely(&gate).await;
    assert_eq!(redis.call(TAKE).await, first);
    redis
        .expect(&[
            (&format!("{TAKE} cost 2"), "-a call with other values"),
            (&format!("{TAKE}{}", "k".repeat(128)), "-has 129 bytes"),
            (&TAKE.replace("acme", "other"), "allowed 1 all"),
            (
                "WEIR.TAKE send cost 2 idempotency_key k",
                "over_limit 1 all",
            ),
            (
                &format!("WEIR.CANCEL {}", first[5].as_str().unwrap()),
                "allowed -1",
            ),
            ("WEIR.TAKE send cost 2 idempotency_key k", "allowed 0 all"),
        ])
        .await;
    assert_eq!(gate.metric("weir_repeated_calls_total").await, 1.0);
}

#[tokio::test]
async fn repetitions_wait_for_a_call_that_asks_another_gate() {
    let gates = Gate::start_all(Gate::several::<2>(&file(&[THREE])).map(Gate::with_api)).await;
    for (gate, left) in gates.iter().zip([2, 1]) {
        let mut redis = Redis::to(gate).await;
        redis
            .send(&encode("WEIR.TAKE send idempotency_key k").repeat(50))
            .await;
        assert_eq!(
            redis.replies(50).await,
            vec![json!([1, left, 0, "all", "", ""]); 50]
        );
    }
}

#[tokio::test]
async fn a_repeated_outcome_is_recognized() {
    let gate = start(&file(&[])).await;
    for (user, amount, status, repeated) in [
        ("ada", 5, 202, 0.0),
        ("ada", 5, 202, 1.0),
        ("ada", 6, 400, 1.0),
        ("bob", 5, 202, 1.0),
    ] {
        let body =
            json!({ "event": "purchase", "user": user, "amount": amount, "idempotency_key": 17 });
        assert_eq!(
            post(gate.api_http(), "/v1/track", &body.to_string())
                .await
                .status,
            status
        );
        assert_eq!(gate.metric("weir_repeated_calls_total").await, repeated);
    }
}
