//! Request limits on gates without a lease, and through changes of the file.

use std::{ops::Range, time::Duration};

use nix::sys::signal::Signal;

use super::{hosts::EchoFleet, traffic::Traffic};
use crate::gateway::support::Gate;

const SMALL_LIMITS: &str = "\
    [[limit]]\nname = 'quota'\nper = 'header:x-user'\nquota = '2 requests/month'\n\
    [[limit]]\nname = 'rate'\nper = 'header:x-user'\nrate = '2 requests/day'\nburst = '2 requests'\n\
    [[limit]]\nname = 'slots'\nper = 'header:x-user'\nconcurrent = '2 requests'\n";

/// Sends one request for each user, and returns the statuses.
async fn ask(gate: &Gate, users: Range<usize>) -> Vec<u16> {
    let mut statuses = Vec::new();
    for user in users {
        statuses.push(gate.get("/", &[("x-user", &user.to_string())]).await.status);
    }
    statuses
}

async fn lose_leases(fleet: &mut EchoFleet<3>) {
    fleet.nodes.iter_mut().for_each(|node| node.kill());
    for gate in &fleet.gates {
        gate.metric_falls_to_zero("weir_gate_has_lease").await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn small_limits_stay_exact_without_a_leader_and_a_restarted_gate_serves() {
    let mut fleet = EchoFleet::<3>::start(SMALL_LIMITS, |gate| gate).await;
    assert_eq!(ask(&fleet.gates[0], 0..20).await, [200; 20]);
    lose_leases(&mut fleet).await;
    assert_eq!(ask(&fleet.gates[1], 0..40).await, [200; 40]);
    assert_eq!(ask(&fleet.gates[2], 0..20).await, [429; 20]);
    assert_eq!(ask(&fleet.gates[1], 20..40).await, [200; 20]);
    assert_eq!(ask(&fleet.gates[0], 20..40).await, [429; 20]);

    // The gate that asks the others least owns the most keys.
    let mut requests = Vec::new();
    for (gate, first_user) in fleet.gates.iter().zip([1_000, 1_100, 1_200]) {
        let asked = async || gate.metric("weir_peer_requests_total").await;
        let before = asked().await;
        ask(gate, first_user..first_user + 100).await;
        requests.push((asked().await - before) as u64);
    }
    let owner = (0..3).min_by_key(|&host| requests[host]).unwrap();

    // The share of its keys is one request while it is gone, and a refusal by that is no 429.
    fleet.stop(owner, Signal::SIGTERM).await;
    fleet.start_again(owner);
    let (restarted, other) = (&fleet.gates[owner], &fleet.gates[(owner + 1) % 3]);
    restarted.metric_reaches("weir_peers_reachable", 2.0).await;
    assert_eq!(ask(restarted, 200..300).await, [200; 100]);
    assert_eq!(ask(other, 300..400).await, [200; 100]);
    let refused = r#"weir_request_limit_total{limit="quota",verdict="refused"}"#;
    let before = other.metric(refused).await;
    let second = ask(other, 300..400).await;
    assert!(
        second.contains(&503) && !second.contains(&429),
        "{second:?}"
    );
    assert_eq!(other.metric(refused).await, before);
    assert_eq!(other.metric("weir_strict_unavailable_total").await, 0.0);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_gate_whose_node_is_down_counts_with_the_new_owners_and_refuses_strict_limits() {
    let strict = "[[limit]]\nname = 'strict'\nquota = '1M requests/month'\npromise = 'strict'\n\
                  only = { headers = { x-paid = ['yes'] } }\n";
    let mut fleet = EchoFleet::<3>::start(&format!("{SMALL_LIMITS}{strict}"), |gate| gate).await;
    let host = fleet.largest_owner();
    let others = [(host + 1) % 3, (host + 2) % 3];
    fleet.nodes[host].kill();
    let apart = &fleet.gates[host];
    apart.metric_falls_to_zero("weir_gate_has_lease").await;
    fleet.wait_until_shared_by(others);
    assert_eq!(ask(&fleet.gates[others[0]], 0..30).await, [200; 30]);
    assert_eq!(ask(apart, 0..30).await, [200; 30]);
    for gate in &fleet.gates {
        assert_eq!(ask(gate, 0..30).await, [429; 30]);
    }
    let paid = [("x-user", "new"), ("x-paid", "yes")];
    assert_eq!(apart.get("/", &paid).await.status, 503);
}

#[tokio::test(flavor = "multi_thread")]
async fn new_and_changed_limits_refuse_nothing_within_them() {
    let limits = |names: &str, amount: u32| {
        format!(
            "[[limit]]\nname = '{names}-rate'\nrate = '{amount} requests/s'\nper = 'address'\nblock_for = '1h'\n\
             [[limit]]\nname = '{names}-quota'\nquota = '{amount}k requests/day'\n\
             [[limit]]\nname = '{names}-slots'\nconcurrent = '{amount} requests'\n"
        )
    };
    let fleet = EchoFleet::<3>::start("", |gate| gate).await;
    let addresses = fleet.gates.each_ref().map(|gate| gate.http);
    let traffic = Traffic::start(&addresses, 6, Duration::from_millis(30));
    for (names, amount) in [("a", 900), ("a", 300), ("a", 5_000), ("b", 300), ("a", 300)] {
        let requests = fleet.backend.requests(&limits(names, amount));
        fleet.apply(&requests).await;
        traffic.gets(30, 200).await;
    }
    assert_eq!(traffic.finish().await.statuses(), [200]);
}
