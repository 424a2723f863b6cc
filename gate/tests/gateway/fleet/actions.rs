//! Calls of applications with strict limits.

use nix::sys::signal::Signal;

use super::hosts::EchoFleet;
use crate::gateway::{
    api::{
        client::{Redis, file, summary},
        reload::reload_completely,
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
    let mut fleet = EchoFleet::<1>::start(&limits.replace("version = 2", ""), Gate::with_api).await;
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

/// Takes 50 at a time, until the limit is used up or `most` calls are admitted. Returns their tickets.
async fn spend(redis: &mut Redis, most: usize) -> Vec<String> {
    let mut tickets = Vec::new();
    until("the calls are decided", async || {
        let reply = redis.call("WEIR.TAKE send cost 50 hold 1h").await;
        tickets.extend(
            reply[5]
                .as_str()
                .filter(|_| reply[0] == 1)
                .map(str::to_owned),
        );
        tickets.len() == most || reply[4] == "over_limit"
    })
    .await;
    tickets
}

#[tokio::test(flavor = "multi_thread")]
async fn a_strict_quota_holds_between_resets_with_old_tickets_reloads_and_kills() {
    let limits = file(&[(
        "all",
        "routes = 'all'; quota = '1000 requests/month'; promise = 'strict'; reset = true",
    )]);
    let mut fleet = EchoFleet::<3>::start(&limits.replace("version = 2", ""), |gate| {
        gate.with_api().with_state_in_memory()
    })
    .await;
    let reset = async |redis: &mut Redis| {
        until("the reset is confirmed", async || {
            redis.call("WEIR.RESET send").await == 1
        })
        .await
    };
    for fault in ["none", "kill", "kill", "reload"] {
        let owner = fleet.owner_of_only_key().await;
        let mut redis = Redis::to(&fleet.gates[(owner + 1) % 3]).await;
        let earlier = spend(&mut redis, 8).await;
        assert_eq!(earlier.len(), 8);
        reset(&mut redis).await;
        let mut admitted = spend(&mut redis, 10).await.len();
        match fault {
            "kill" => {
                fleet.stop(owner, Signal::SIGKILL).await;
                fleet.start_again(owner);
            }
            "reload" => reload_completely(&fleet.gates[owner]).await,
            _ => {}
        }
        fleet.wait_until_shared_by(0..3);
        for ticket in earlier {
            redis
                .expect(&[(&format!("WEIR.CANCEL {ticket}"), "allowed -1")])
                .await;
        }
        admitted += spend(&mut redis, usize::MAX).await.len();
        println!("{fault}: {} of 1,000 admitted", admitted * 50);
        // A refusal for a stalled owner may stay counted. Without the reset, 600 would be left.
        assert!(
            (650..=1_000).contains(&(admitted * 50)),
            "{fault}: {admitted}"
        );
        reset(&mut redis).await;
    }
}
