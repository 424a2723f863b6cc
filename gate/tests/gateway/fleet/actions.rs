//! Calls of applications with strict limits.

use super::hosts::EchoFleet;
use crate::gateway::{
    api::{
        client::{Redis, file, summary},
        tickets::settle_and_cancel,
    },
    support::{Gate, until},
};

#[tokio::test(flavor = "multi_thread")]
async fn a_strict_limit_settles_tickets_and_refuses_without_an_owner() {
    let limits = file(&[(
        "model",
        "quota = '100 tokens/month'; reserve = '30 tokens'; promise = 'strict'",
    )]);
    let mut fleet = EchoFleet::<1>::start(&limits.replace("version = 1", ""), Gate::with_api).await;
    settle_and_cancel(&fleet.gates[0]).await;
    fleet.nodes[0].kill();
    let mut redis = Redis::to(&fleet.gates[0]).await;
    until("the lease has ended", async || {
        summary(&redis.call("WEIR.TAKE send").await) == "limit_unavailable 0 model"
    })
    .await;
    redis
        .expect(&[("WEIR.PEEK send", "limit_unavailable 0 model")])
        .await;
}
