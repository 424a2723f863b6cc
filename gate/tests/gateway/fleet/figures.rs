//! The figures of `cargo xtask bench fleet`. Each test prints its own, and asserts only what is no time.

use std::time::{Duration, Instant};

use nix::sys::signal::Signal;
use weir_testkit::Node;

use super::{
    hosts::EchoFleet,
    rollout::Rollout,
    strict::{spend_with_kills, strict_quota},
    traffic::{Answers, Traffic},
};
use crate::gateway::support::until;

const ELASTIC: &str = "[[limit]]\nname = \"all\"\nquota = \"100M requests/month\"";
/// Clients and their period for 1,000 requests/s.
const CLIENTS: usize = 20;
const PERIOD: Duration = Duration::from_millis(20);
const ROUNDS: usize = 6;

fn print(figure: &str, value: impl std::fmt::Debug) {
    println!("\n{figure}: {value:.1?}");
}

/// Returns the median, the 99th percentile and the maximum of the admitted requests.
fn latencies(answers: &Answers) -> [Duration; 3] {
    let mut all = answers.0[&200].clone();
    all.sort_unstable();
    [50, 99, 100].map(|percent| all[(all.len() - 1) * percent / 100])
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "measures times"]
async fn placement_and_failures() {
    let mut fleet = EchoFleet::<3>::start(ELASTIC, |gate| gate).await;
    let addresses = fleet.gates.each_ref().map(|gate| gate.http);
    let traffic = Traffic::start(&addresses, CLIENTS, PERIOD);
    let (mut moves, mut gates, mut hosts) = (Vec::new(), Vec::new(), Vec::new());
    for round in 0..2 * ROUNDS {
        let is_whole_host = round >= ROUNDS;
        let is_leader = |node: &Node| node.page("/metrics").unwrap().contains("weir_is_leader 1");
        let leader = fleet.nodes.iter().position(is_leader).unwrap();
        let (host, leads) = ((leader + round % 2) % 3, round % 2 == 0);
        let others = [(host + 1) % 3, (host + 2) % 3];
        let begun = Instant::now();
        traffic.redirect(&addresses[host..=host]).await;
        fleet.owned_by(host).await;
        moves.push(begun.elapsed());
        fleet.wait_until_shared_by(0..3);
        traffic.redirect(&[]).await;
        let begun = Instant::now();
        if is_whole_host {
            fleet.nodes[host].kill();
        }
        fleet.gates[host].signal(Signal::SIGKILL);
        until("all keys have an owner", async || {
            fleet.sum_over(others, "weir_partitions_owned") == 256
        })
        .await;
        if is_whole_host {
            hosts.push((
                begun.elapsed(),
                if leads { "the leader" } else { "a follower" },
            ));
            fleet.nodes[host].restart();
            // A voter that has started abstains for a lease.
            tokio::time::sleep(Duration::from_secs(3)).await;
        } else {
            gates.push(begun.elapsed());
        }
        fleet.start_again(host);
        fleet.wait_until_shared_by(0..3);
    }
    print("all partitions at the host with all requests", moves);
    print("owners after kill -9 of a gate", gates);
    print("owners after kill -9 of a host", hosts);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "measures times"]
async fn planned_moves() {
    let mut fleet = EchoFleet::<3>::start(ELASTIC, |gate| gate).await;
    let addresses = fleet.gates.each_ref().map(|gate| gate.http);
    let traffic = Traffic::start(&addresses, CLIENTS, PERIOD);
    for host in (0..3).cycle().take(ROUNDS) {
        traffic.gets(1_000, 200).await;
        traffic
            .redirect(&[addresses[(host + 1) % 3], addresses[(host + 2) % 3]])
            .await;
        fleet.stop(host, Signal::SIGTERM).await;
        fleet.start_again(host);
        traffic.redirect(&addresses).await;
    }
    for host in (0..3).cycle().take(30) {
        fleet.gates[host].reload().await;
        traffic.gets(1_000, 200).await;
    }
    assert!(
        fleet.nodes[0]
            .weir(&["drain", "node-2"])
            .status()
            .unwrap()
            .success()
    );
    fleet.wait_until_shared_by([0, 2]);
    let answers = traffic.finish().await;
    assert_eq!(answers.statuses(), [200]);
    tokio::time::sleep(Duration::from_secs(1)).await;
    let reply = fleet.gates[0].get("/", &[]).await;
    print(
        "requests during restarts, reloads and a drain",
        answers.count(200) + 1,
    );
    print(
        "of 100M, the limit has left",
        reply.header("ratelimit").unwrap(),
    );
    print("median, p99 and slowest answer", latencies(&answers));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "takes minutes"]
async fn one_rate_for_three_hosts() {
    const LIMIT: &str =
        "[[limit]]\nname = \"all\"\nrate = \"20 requests/s\"\nburst = \"20 requests\"";
    const HALF_A_MINUTE: Duration = Duration::from_secs(30);
    for is_owner_killed in [false, true] {
        let fleet = EchoFleet::<3>::start(LIMIT, |gate| gate).await;
        let addresses = fleet.gates.each_ref().map(|gate| gate.http);
        let traffic = Traffic::start(&addresses, 9, Duration::from_millis(90));
        tokio::time::sleep(HALF_A_MINUTE).await;
        if is_owner_killed {
            traffic.redirect(&[]).await;
            let owner = fleet.owner_of_only_key().await;
            fleet.gates[owner].signal(Signal::SIGKILL);
            let others = [1, 2].map(|step| addresses[(owner + step) % 3]);
            traffic.redirect(&others).await;
        }
        tokio::time::sleep(HALF_A_MINUTE).await;
        let refused = traffic.finish().await.count(429);
        print(
            &format!("admitted and refused at 20 requests/s, owner killed: {is_owner_killed}"),
            (fleet.backend.received().len(), refused),
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "takes minutes"]
async fn strict_quota_with_twenty_kills() {
    let (answers, admitted) = spend_with_kills(10_000, (20, 200), (100, 5 * PERIOD)).await;
    assert!(admitted <= 10_000, "{admitted}");
    print("admitted of 10,000", admitted);
    print("answers with 503", answers.count(503));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "measures times"]
async fn strict_decisions() {
    for (name, limits) in [
        ("no limit", String::new()),
        ("a strict quota", strict_quota(20_000)),
    ] {
        let fleet = EchoFleet::<3>::start(&limits, |gate| gate).await;
        let traffic = Traffic::start(
            &fleet.gates.each_ref().map(|gate| gate.http),
            CLIENTS,
            PERIOD,
        );
        traffic.gets(10_000, 200).await;
        print(
            &format!("median, p99 and slowest request with {name}"),
            latencies(&traffic.finish().await),
        );
        print(
            "writes to all disks, for 10,000 requests",
            fleet.sum("weir_state_writes_total"),
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "measures times"]
async fn rollout_with_harm() {
    for case in ["stays", "is killed and starts again", "is killed for good"] {
        let mut rollout = Rollout::start("10%", 1_000, 5).await;
        rollout.counts(0, 1.0).await;
        let (begun, mut asked) = (Instant::now(), 0);
        rollout.harm(2);
        if case != "stays" {
            let [killed, leader] = rollout.kill_leader().await;
            asked = leader;
            if case.ends_with("again") {
                rollout.fleet.nodes[killed].restart();
            }
        }
        print(
            &format!(
                "from 2 points more errors to the rollback on all hosts, if the leader {case}"
            ),
            rollout.rolled_back(asked).await - begun,
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "takes a minute"]
async fn rollout_with_a_killed_leader() {
    let mut rollout = Rollout::start("10%", 1_000, 5).await;
    rollout.counts(0, 20_000.0).await;
    let [killed, leader] = rollout.kill_leader().await;
    rollout.fleet.nodes[killed].restart();
    let ([sent, _], _) = rollout.requests(leader);
    rollout.counts(leader, sent).await;
    print(
        "percent of users in the new arm; none in both",
        100.0 * rollout.share_of_users(),
    );
    let (sent, counted) = rollout.finish(leader).await;
    print("requests of each arm, at 1,000 requests/s", sent);
    print(
        "percent of them that the counts lack",
        [0, 1].map(|arm| 100.0 * (1.0 - counted[arm] / sent[arm])),
    );
}
