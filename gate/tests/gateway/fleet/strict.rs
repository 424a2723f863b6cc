//! Strict quotas while gates and hosts fail.

use std::{fs, path::PathBuf, time::Duration};

use nix::sys::signal::Signal;
use weir_testkit::FleetGate as _;

use super::{
    hosts::{EchoFleet, gate_beside},
    traffic::{Answers, Traffic},
};
use crate::gateway::support::{Gate, until};

pub(super) fn strict_quota(requests: usize) -> String {
    format!(
        "[[limit]]\nname = \"exports\"\nquota = \"{requests} requests/month\"\npromise = \"strict\""
    )
}

/// Spends a quota, and kills its owner after every `between` admitted requests. Returns the answers, and the
/// number of requests that the backend has received.
pub(super) async fn spend_with_kills(
    quota: usize,
    (kills, between): (usize, usize),
    (clients, period): (usize, Duration),
) -> (Answers, usize) {
    let mut fleet = EchoFleet::<3>::start(&strict_quota(quota), |gate| gate).await;
    let addresses = fleet.gates.each_ref().map(|gate| gate.http);
    let traffic = Traffic::start(&[], clients, period);
    for _ in 0..kills {
        let owner = fleet.owner_of_only_key().await;
        traffic.redirect(&addresses).await;
        traffic.gets(between, 200).await;
        fleet.gates[owner].signal(Signal::SIGKILL);
        traffic.redirect(&[]).await;
        fleet.gates[owner].ended().await;
        fleet.start_again(owner);
        fleet.wait_until_shared_by(0..3);
    }
    traffic.redirect(&addresses).await;
    traffic.gets(clients, 429).await;
    (traffic.finish().await, fleet.backend.received().len())
}

/// Returns the requests that a gate says are left, once it admits one.
pub(super) async fn left(gate: &Gate) -> usize {
    let mut left = None;
    until("a request is admitted", async || {
        let reply = gate.get("/", &[]).await;
        let header = reply.header("ratelimit").filter(|_| reply.status == 200);
        left = header.and_then(|text| text.split(';').nth(1)?.strip_prefix("r=")?.parse().ok());
        left.is_some()
    })
    .await;
    left.unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_killed_owner_costs_only_the_requests_in_flight() {
    const QUOTA: usize = 1_500;
    let (kills, clients) = (2, 6);
    let (_, admitted) =
        spend_with_kills(QUOTA, (kills, 100), (clients, Duration::from_millis(15))).await;
    assert!(
        (QUOTA - kills * clients..=QUOTA).contains(&admitted),
        "{admitted}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_quota_survives_the_loss_of_all_hosts_and_waits_for_its_files() {
    const STEP: usize = 100;
    let mut fleet = EchoFleet::<3>::start(&strict_quota(100 * STEP), |gate| gate).await;
    for _ in 0..STEP + 20 {
        // A busy machine can stall the nodes for longer than a lease, and a strict limit refuses meanwhile.
        left(&fleet.gates[0]).await;
    }
    fleet.owned_by(0).await;
    fleet.wait_until_shared_by(0..3);
    let before = left(&fleet.gates[0]).await;
    fleet.nodes.iter_mut().for_each(|node| node.kill());
    for host in 0..3 {
        fleet.stop(host, Signal::SIGKILL).await;
    }
    fleet.nodes.iter_mut().for_each(|node| node.restart());
    let mut empty = gate_beside(&fleet.nodes[1]);
    empty.spawn();
    empty.wait_until_ready();
    empty.metric_reaches("weir_partitions_owned", 256.0).await;
    assert_eq!(empty.metric("weir_partitions_incomplete").await, 256.0);
    assert_eq!(empty.get("/", &[]).await.status, 503);
    until("the status names the last owner's host", async || {
        let status = fleet.nodes[1].weir(&["status"]).output().unwrap();
        let status = String::from_utf8_lossy(&status.stdout);
        let mut lines = status.lines();
        lines.any(|line| line.contains("node-1") && line.contains("wait for its counters"))
    })
    .await;
    for host in 0..3 {
        fleet.start_again(host);
    }
    let after = left(&empty).await;
    assert!(
        (before - STEP..before).contains(&after),
        "{before} before, {after} after"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_single_gate_refuses_without_a_disk_and_loses_nothing_in_a_restart() {
    let block = |gate: Gate| {
        let gate = gate.with_state_in_memory();
        fs::write(gate.state_directory(), "a file in place of the directory").unwrap();
        gate
    };
    let mut fleet = EchoFleet::<1>::start(&strict_quota(10_000), block).await;
    let gate = &fleet.gates[0];
    gate.logs("cannot write the state directory").await;
    assert_eq!(gate.get("/", &[]).await.status, 503);
    assert_eq!(gate.metric("weir_state_writable").await, 0.0);
    assert_eq!(gate.metric("weir_strict_unavailable_total").await, 1.0);
    until("the status names the cause", async || {
        let status = fleet.nodes[0].weir(&["status"]).output().unwrap();
        String::from_utf8_lossy(&status.stdout).contains("state directory")
    })
    .await;
    // The next run has another file, but nothing was admitted that it could lack.
    fleet.stop(0, Signal::SIGTERM).await;
    fleet.gates[0]
        .logs("the file of counters may be outdated")
        .await;
    fleet.start_again(0);
    fs::remove_file(fleet.gates[0].state_directory()).unwrap();
    let before = left(&fleet.gates[0]).await;
    fleet.stop(0, Signal::SIGTERM).await;
    fleet.start_again(0);
    assert_eq!(left(&fleet.gates[0]).await, before - 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_quota_survives_a_crash_during_a_reload() {
    let mut fleet = EchoFleet::<1>::start(&strict_quota(10), Gate::with_state_in_memory).await;
    assert_eq!(left(&fleet.gates[0]).await, 9);
    // Without a node the new process does not become ready, but it has a newer file of its own.
    fleet.nodes[0].kill();
    let state = fleet.gates[0].state_directory();
    let files = || {
        let names = fs::read_dir(&state)
            .unwrap()
            .map(|entry| entry.unwrap().path());
        let is_whole = |path: &PathBuf| path.extension().is_none();
        names
            .filter(|path| is_whole(path) && path.to_string_lossy().contains("/counters-"))
            .count()
    };
    fleet.gates[0].signal(Signal::SIGHUP);
    until("the new process has a file", async || files() == 2).await;
    fleet.gates[0].spawn();
    fleet.nodes[0].restart();
    fleet.gates[0].wait_until_ready();
    assert_eq!(left(&fleet.gates[0]).await, 8);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_fleet_continues_the_quotas_in_the_files_of_its_gates() {
    continue_in_a_new_fleet(async |_| ()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_gate_that_stops_on_a_stalled_disk_still_saves_its_hand_over() {
    continue_in_a_new_fleet(Gate::stall_disk).await;
}

/// Stops two gates, the first one under a fault, and starts them in the same order in a new fleet.
async fn continue_in_a_new_fleet<T>(begin_fault: impl AsyncFnOnce(&Gate) -> T) {
    let limits = strict_quota(50);
    let mut fleet = EchoFleet::<2>::start(&limits, Gate::with_state_in_memory).await;
    left(&fleet.gates[0]).await;
    let _fault = begin_fault(&fleet.gates[0]).await;
    fleet.stop(0, Signal::SIGTERM).await;
    let before = left(&fleet.gates[1]).await;
    fleet.stop(1, Signal::SIGTERM).await;
    let mut fleet = fleet.begin_anew(&limits);
    // This gate has handed its partitions over, so its count is outdated.
    fleet.start_again(0);
    assert_eq!(fleet.gates[0].get("/", &[]).await.status, 503);
    fleet.start_again(1);
    assert_eq!(left(&fleet.gates[0]).await, before - 1);
}
