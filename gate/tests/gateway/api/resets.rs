//! `WEIR.RESET` and `DEL`.

use std::fs;

use nix::sys::signal::Signal;
use serde_json::json;

use super::{
    SMS,
    client::{Redis, file},
    post,
    reload::reload_completely,
    start,
    tickets::ticket,
};
use crate::gateway::support::{Gate, until};

#[tokio::test]
async fn a_reset_ends_the_count_and_the_block_of_one_key_whichever_gate_owns_it() {
    let requests = file(&[
        (
            "tries",
            "per = 'to'; rate = '1 requests/h'; block_for = '5h'; reset = true",
        ),
        ("kept", "per = 'topic'; quota = '3 requests/month'"),
    ]);
    let gates = Gate::start_all(Gate::several::<2>(&requests).map(Gate::with_api)).await;
    for (topic, gate) in gates.iter().enumerate() {
        let take = format!("WEIR.TAKE send to ada topic {topic}");
        let other = format!("WEIR.TAKE send to {topic} topic {topic}");
        let mut redis = Redis::to(gate).await;
        redis
            .expect(&[
                (&other, "allowed 0 tries"),
                (&take, "allowed 0 tries"),
                (&take, "over_limit 0 tries"),
                ("WEIR.RESET send", "-the field \"to\" is missing"),
                ("WEIR.RESET send to ada idempotency_key k", "1"),
                (&other, "over_limit 0 tries"),
                (&take, "allowed 0 tries"),
                ("WEIR.RESET send to ada idempotency_key k", "1"),
                ("WEIR.PEEK send to ada topic other", "over_limit 0 tries"),
            ])
            .await;
        let reply = post(
            gate.api_http(),
            "/v1/reset",
            r#"{"action":"send","to":"ada"}"#,
        )
        .await;
        assert_eq!(reply.json(), json!({ "reset": 1 }));
        redis
            .expect(&[(&take.replace("TAKE", "PEEK"), "over_limit 0 kept")])
            .await;
    }
}

#[tokio::test]
async fn an_action_without_such_a_limit_cannot_be_reset() {
    let gate = start(SMS).await;
    Redis::to(&gate)
        .await
        .expect(&[("WEIR.RESET sms phone 1", "-add `reset = true`")])
        .await;
}

#[tokio::test]
async fn only_tickets_from_after_a_reset_refund_also_after_a_reload() {
    for numbers in [
        "quota = '10 requests/month'",
        "rate = '1 requests/h'; burst = '10 requests'",
    ] {
        let gate = start(&file(&[("all", &format!("{numbers}; reset = true"))])).await;
        let mut redis = Redis::to(&gate).await;
        let before = ticket(&mut redis, "hold 1h cost 4").await;
        redis
            .expect(&[
                ("WEIR.RESET send", "1"),
                ("WEIR.TAKE send cost 5", "allowed 5 all"),
            ])
            .await;
        let after = ticket(&mut redis, "hold 1h cost 2").await;
        reload_completely(&gate).await;
        redis
            .expect(&[
                (&format!("WEIR.CANCEL {before}"), "allowed -1"),
                ("WEIR.PEEK send", "allowed 3 all"),
                (&format!("WEIR.CANCEL {after}"), "allowed -1"),
                ("WEIR.PEEK send", "allowed 5 all"),
            ])
            .await;
    }
}

#[tokio::test]
async fn del_refills_the_buckets_of_all_periods_and_counts_the_keys_in_use() {
    for gate in &Gate::start_all(Gate::several::<2>(SMS).map(Gate::with_api)).await {
        let mut redis = Redis::to(gate).await;
        for (refusals, keys, deleted) in [
            ([0, 0, 0], "unused", 0),
            ([1, 1, 1], "a a unused", 1),
            ([0, 0, 1], "a b", 2),
        ] {
            for (bucket, refusal) in ["a 0 1 1000", "a 0 1 2000", "b 0 1 1000"]
                .into_iter()
                .zip(refusals)
            {
                assert_eq!(
                    redis.call(format!("CL.THROTTLE {bucket}")).await[0],
                    refusal,
                    "{bucket}"
                );
            }
            assert_eq!(redis.call(format!("DEL {keys}")).await, deleted);
        }
        redis.expect(&[("DEL", "-expected DEL KEY")]).await;
    }
}

#[tokio::test]
async fn a_call_that_is_admitted_in_advance_after_a_reset_gets_its_refund() {
    let requests = file(&[(
        "all",
        "per = 'to'; quota = '1000 requests/min'; reset = true",
    )]);
    let gates = Gate::start_all(Gate::several::<2>(&requests).map(Gate::with_api)).await;
    let (mut first, mut second) = (Redis::to(&gates[0]).await, Redis::to(&gates[1]).await);
    // The first gate owns about half of the keys.
    for key in 0..20 {
        first
            .expect(&[(&format!("WEIR.RESET send to {key}"), "1")])
            .await;
        let ticket = ticket(&mut second, &format!("to {key} hold 1h")).await;
        second
            .expect(&[
                (&format!("WEIR.CANCEL {ticket}"), "allowed -1"),
                (&format!("WEIR.PEEK send to {key}"), "allowed 1000 all"),
            ])
            .await;
    }
}

#[tokio::test]
async fn the_file_of_a_replaced_process_undoes_no_reset() {
    let mut gate = start(&file(&[(
        "all",
        "quota = '10 requests/month'; reset = true",
    )]))
    .await;
    let mut redis = Redis::to(&gate).await;
    for _ in 0..3 {
        redis
            .expect(&[("WEIR.TAKE send cost 7", "allowed 3 all")])
            .await;
        reload_completely(&gate).await;
        redis.expect(&[("WEIR.RESET send", "1")]).await;
        until("only the file of the new process is left", async || {
            let names = fs::read_dir(gate.state_directory().join("alone"))
                .unwrap()
                .map(|entry| entry.unwrap().file_name());
            names
                .filter(|name| {
                    name.to_string_lossy()
                        .starts_with(weir_counting::COUNTERS_PREFIX)
                })
                .count()
                == 1
        })
        .await;
    }
    redis
        .expect(&[("WEIR.TAKE send cost 7", "allowed 3 all")])
        .await;
    reload_completely(&gate).await;
    gate.signal(Signal::SIGKILL);
    until("the gate has ended", async || gate.running().is_empty()).await;
    gate = gate.start().await;
    Redis::to(&gate)
        .await
        .expect(&[("WEIR.PEEK send", "allowed 3 all")])
        .await;
}
