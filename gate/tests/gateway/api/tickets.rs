//! Calls with `hold`, and their tickets.

use super::{
    client::{Redis, file},
    start,
};
use crate::gateway::support::{Gate, until};

const SLOT: (&str, &str) = ("slot", "concurrent = '1 requests'");

async fn ticket(redis: &mut Redis, fields: &str) -> String {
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
async fn expiry_and_a_reload_free_the_slot_and_leave_the_reserve_charged() {
    let gate = start(&file(&[SLOT, ("model", "quota = '100 tokens/month'")])).await;
    for (hold, left) in [("1ms", 90), ("50ms", 80), ("1h", 70)] {
        let ticket = ticket(
            &mut Redis::to(&gate).await,
            &format!("hold {hold} tokens 10"),
        )
        .await;
        if hold == "1h" {
            gate.reload().await;
            until("the old process has ended", async || {
                gate.running().len() == 1
            })
            .await;
        }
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
