//! Calls with `hold`, and their tickets.

use std::fs;

use nix::sys::signal::Signal;
use serde_json::{Value, json};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::TcpStream,
};

use super::{
    client::{Redis, file},
    post,
    reload::reload_completely,
    start,
};
use crate::gateway::support::{Gate, until};

const SLOT: (&str, &str) = ("slot", "concurrent = '1 requests'");

pub(in crate::gateway) async fn ticket(redis: &mut Redis, fields: &str) -> String {
    let reply = redis.call(format!("WEIR.TAKE send {fields}")).await;
    let ticket = reply[5].as_str().unwrap_or_default();
    assert_eq!(ticket.len(), 32, "{reply}");
    ticket.to_owned()
}

#[tokio::test]
async fn a_ticket_sets_the_true_amount_once_on_any_connection() {
    let gate = start(&file(&[(
        "model",
        "quota = '100 tokens/month'; reserve = '30 tokens'",
    )]))
    .await;
    settle_and_cancel(&gate).await;
}

/// Uses tickets on the limit `model`, which has 100 tokens and a reserve of 30.
pub(in crate::gateway) async fn settle_and_cancel(gate: &Gate) {
    let mut other = Redis::to(gate).await;
    for (end, left) in [
        ("WEIR.CANCEL T", "allowed 100 model"),
        ("WEIR.SETTLE T tokens 10", "allowed 90 model"),
        ("WEIR.SETTLE T", "allowed 60 model"),
        ("WEIR.SETTLE T tokens 500", "over_limit 0 model"),
    ] {
        let ticket = ticket(&mut Redis::to(gate).await, "hold 1h").await;
        other
            .expect(&[
                (
                    &format!("WEIR.SETTLE {ticket} tokens -1"),
                    "-a whole number",
                ),
                (&end.replace(" T", &format!(" {ticket}")), "allowed -1"),
                (&format!("WEIR.CANCEL {ticket}"), "unknown_ticket -1"),
                ("WEIR.PEEK send", left),
            ])
            .await;
    }
    assert_eq!(other.call("WEIR.TAKE send hold 1h").await[5], "");
    assert_eq!(gate.metric("weir_tickets").await, 0.0);
}

#[tokio::test]
async fn a_slot_is_held_until_its_ticket_is_used() {
    let gate = start(&file(&[SLOT])).await;
    let mut redis = Redis::to(&gate).await;
    for end in ["WEIR.SETTLE", "WEIR.CANCEL"] {
        let ticket = ticket(&mut redis, "hold 1h cost 5").await;
        redis
            .expect(&[
                ("WEIR.TAKE send", "-needs the field \"hold\""),
                ("WEIR.TAKE send hold 1h", "over_limit 0 slot"),
                (&format!("{end} {ticket}"), "allowed -1"),
                ("WEIR.PEEK send", "allowed 1 slot"),
            ])
            .await;
    }
}

#[tokio::test]
async fn expiry_frees_the_slot_and_leaves_the_reserve_charged() {
    let gate = start(&file(&[SLOT, ("model", "quota = '100 tokens/month'")])).await;
    for (hold, left) in [("1ms", 90), ("50ms", 80)] {
        let ticket = ticket(
            &mut Redis::to(&gate).await,
            &format!("hold {hold} tokens 10"),
        )
        .await;
        let mut redis = Redis::to(&gate).await;
        until("the slot is free", async || {
            redis.call("WEIR.PEEK send").await[0] == 1
        })
        .await;
        redis
            .expect(&[
                (&format!("WEIR.CANCEL {ticket}"), "unknown_ticket -1"),
                (
                    "WEIR.PEEK send tokens 100",
                    &format!("over_limit {left} model"),
                ),
            ])
            .await;
    }
}

#[tokio::test]
async fn a_cancellation_applies_at_once_whichever_gate_owns_the_key() {
    let requests = file(&[("all", "quota = '1 requests/month'")]);
    for gate in &Gate::start_all(Gate::several::<2>(&requests).map(Gate::with_api)).await {
        let mut redis = Redis::to(gate).await;
        for _ in 0..2 {
            let ticket = ticket(&mut redis, "hold 1h").await;
            redis
                .expect(&[
                    ("WEIR.TAKE send", "over_limit 0 all"),
                    (&format!("WEIR.CANCEL {ticket}"), "allowed -1"),
                ])
                .await;
        }
        // This reply follows the refund, so the next gate finds it done.
        redis.expect(&[("WEIR.PEEK send", "allowed 1 all")]).await;
    }
}

#[tokio::test]
async fn tickets_keep_their_slots_their_refunds_and_their_usage_through_reloads() {
    let limits = [
        ("slots", "concurrent = '2 requests'"),
        ("model", "quota = '100 tokens/month'; reserve = '30 tokens'"),
    ];
    let gate = Gate::new(&file(&limits)).with_api();
    let log = gate.directory().join("usage.jsonl");
    let gate = gate.set_text("log.usage", log.display()).start().await;
    let mut redis = Redis::to(&gate).await;
    let settled = ticket(&mut redis, "customer acme hold 1h cost 3").await;
    let cancelled = ticket(&mut redis, "customer acme hold 1h").await;
    gate.reload().await;
    reload_completely(&gate).await;
    redis
        .expect(&[
            ("WEIR.TAKE send hold 1h", "over_limit 0 slots"),
            (
                &format!("WEIR.SETTLE {settled} tokens 12 cost 2"),
                "allowed -1",
            ),
            (&format!("WEIR.CANCEL {cancelled}"), "allowed -1"),
            ("WEIR.PEEK send", "allowed 2 slots"),
            ("WEIR.PEEK send tokens 100", "over_limit 88 model"),
        ])
        .await;
    gate.signal(Signal::SIGTERM);
    until("the gate has ended", async || gate.running().is_empty()).await;
    let lines = fs::read_to_string(log).unwrap();
    let records = Vec::from_iter(lines.lines().map(|line| line.parse::<Value>().unwrap()));
    let sum = |name| {
        records
            .iter()
            .filter_map(|record| record["data"][name].as_u64())
            .sum::<u64>()
    };
    assert_eq!(
        [
            "requests",
            "succeeded",
            "cost",
            "tokens",
            "estimated_tokens"
        ]
        .map(sum),
        [1, 1, 2, 12, 0]
    );
}

#[tokio::test]
async fn the_last_http_calls_of_the_old_process_use_the_tickets_of_the_new_one() {
    let gate = Gate::new(&file(&[("all", "quota = '9 requests/month'")]))
        .with_api()
        .without("api.redis")
        .start()
        .await;
    let server = gate.api_http();
    let take =
        |key: &str| json!({ "action": "send", "hold": "1h", "idempotency_key": key }).to_string();
    let cancel = |reply: &Value| json!({ "ticket": reply["ticket"] }).to_string();
    let first = post(server, "/v1/take", &take("first")).await.json();
    let late = [
        ("take", take("second")),
        ("cancel", cancel(&first)),
        ("take", take("third")),
    ];
    let mut streams = Vec::new();
    for (verb, body) in &late {
        // The old process waits for the body of a request that it has begun to read.
        let mut stream = TcpStream::connect(server).await.unwrap();
        let head = format!(
            "POST /v1/{verb} HTTP/1.1\r\nhost: localhost\r\ncontent-type: application/json\r\n\
                            expect: 100-continue\r\nconnection: close\r\ncontent-length: {}\r\n\r\n",
            body.len()
        );
        stream.write_all(head.as_bytes()).await.unwrap();
        stream.read_u8().await.unwrap();
        streams.push(stream);
    }
    gate.reload().await;
    let second = post(server, "/v1/take", &take("second")).await.json();
    let mut replies = Vec::<Value>::new();
    for (mut stream, (_, body)) in streams.into_iter().zip(late) {
        stream.write_all(body.as_bytes()).await.unwrap();
        let mut response = String::new();
        stream.read_to_string(&mut response).await.unwrap();
        replies.push(response.lines().last().unwrap().parse().unwrap());
    }
    assert_eq!(
        (&replies[0], &replies[1]["allowed"]),
        (&second, &json!(true))
    );
    until("the old process has ended", async || {
        gate.running().len() == 1
    })
    .await;
    assert_eq!(
        post(server, "/v1/cancel", &cancel(&replies[2]))
            .await
            .json()["allowed"],
        true
    );
    assert_eq!(
        post(server, "/v1/peek", &take("")).await.json()["remaining"],
        8
    );
}
