//! `block_for` in a fleet.

use nix::sys::signal::Signal;
use weir_testkit::FleetGate as _;

use super::hosts::{EchoFleet, gate_beside};
use crate::gateway::{
    admission::blocks::{BLOCKING, Block},
    support::until,
};

#[tokio::test(flavor = "multi_thread")]
async fn a_block_holds_on_all_gates_through_kills_and_a_reload_until_it_is_reset() {
    for promise in ["elastic", "strict"] {
        let mut fleet =
            EchoFleet::<3>::start(&format!("{BLOCKING}promise = '{promise}'"), |gate| gate).await;
        let block = Block::provoke(&fleet.gates[0]).await;
        assert!(!fleet.backend.received().is_empty(), "it began blocked");
        for host in 0..3 {
            for gate in &fleet.gates {
                block.reaches(gate).await;
            }
            fleet.stop(host, Signal::SIGKILL).await;
            for other in [1, 2] {
                block.holds_at(&fleet.gates[(host + other) % 3]).await;
            }
            fleet.start_again(host);
            fleet.wait_until_shared_by(0..3);
        }
        fleet.gates[0].reload().await;
        for gate in &fleet.gates {
            block.reaches(gate).await;
        }
        fleet.weir(2, &["limits", "reset", "l", "127.0.0.1"]);
        until("the block has ended", async || {
            fleet.gates[1].get("/", &[]).await.status == 200
        })
        .await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_elastic_block_survives_the_kill_of_the_only_gate() {
    let mut fleet = EchoFleet::<1>::start(BLOCKING, |gate| gate).await;
    let block = Block::provoke(&fleet.gates[0]).await;
    fleet.stop(0, Signal::SIGKILL).await;
    fleet.start_again(0);
    fleet.wait_until_shared_by(0..1);
    // The file is read back after the appointment.
    until("the block is back", async || {
        let explained = fleet.weir(
            0,
            &["explain", "GET", "http://a.test/", "--client", "127.0.0.1"],
        );
        explained["limits"][0]["blocked_ms"].is_u64()
    })
    .await;
    block.holds_at(&fleet.gates[0]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn lost_counters_of_a_strict_limit_block_no_key() {
    let mut fleet =
        EchoFleet::<1>::start_with_long_lease(&format!("{BLOCKING}promise = 'strict'")).await;
    fleet.stop(0, Signal::SIGKILL).await;
    let mut empty = gate_beside(&fleet.nodes[0]);
    empty.spawn();
    empty.wait_until_ready();
    empty
        .metric_reaches("weir_partitions_incomplete", 256.0)
        .await;
    // The lost bucket starts empty, and a request that found it so would start a block.
    until("the bucket has refilled", async || {
        let arguments = ["explain", "GET", "http://a.test/", "--client", "127.0.0.1"];
        fleet.weir(0, &arguments)["limits"][0]["verdict"] == "admits"
    })
    .await;
    assert_eq!(empty.get("/", &[]).await.status, 200);
}

#[tokio::test(flavor = "multi_thread")]
async fn explain_shows_a_block_and_starts_none() {
    let fleet =
        EchoFleet::<1>::start(&BLOCKING.replace("requests/s", "requests/day"), |gate| gate).await;
    let explain = || {
        fleet.weir(
            0,
            &["explain", "GET", "http://a.test/", "--client", "127.0.0.1"],
        )["limits"][0]
            .take()
    };
    assert_eq!(fleet.gates[0].get("/", &[]).await.status, 200);
    for limit in [explain(), explain()] {
        assert!(
            limit["verdict"] == "refuses"
                && limit["block_for_ms"] == 3_600_000
                && limit["blocked_ms"].is_null(),
            "{limit}"
        );
    }
    assert_eq!(fleet.gates[0].get("/", &[]).await.status, 429);
    assert!(explain()["blocked_ms"].is_u64());
}
