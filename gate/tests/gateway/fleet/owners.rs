//! Owners of partitions: failures, placement and planned moves.

use std::time::Duration;

use nix::sys::signal::Signal;
use weir_model::NodeId;
use weir_tls::issue::{Authority, Subject};

use super::{
    hosts::{EchoFleet, gate_beside},
    traffic::Traffic,
};
use crate::gateway::support::{
    Gate, free_address,
    ratelimit::{Envoy, EnvoyConfig, limits},
    until,
};

const TENANTS: usize = 30;

async fn send(envoy: &Envoy, times: usize, tenant: usize) -> Vec<u16> {
    envoy
        .statuses(times, "/", &[("x-tenant", &tenant.to_string())])
        .await
}

#[tokio::test(flavor = "multi_thread")]
async fn three_hosts_serve_envoys_from_one_set_of_limits_while_one_is_killed() {
    let addresses = [(); 3].map(|()| free_address());
    let next = std::cell::Cell::new(0);
    let with_service = |gate: Gate| {
        let file = gate.write("ratelimit/edge.yaml", &limits("- {key: tenant, <5>}"));
        gate.set_text("ratelimit.listen", addresses[next.replace(next.get() + 1)])
            .set_text("ratelimit.files", file.parent().unwrap().display())
    };
    let mut fleet = EchoFleet::<3>::start("", with_service).await;
    let mut envoys = Vec::new();
    for address in addresses {
        envoys.push(EnvoyConfig::new(&[address]).start().await);
    }
    for tenant in 0..TENANTS {
        for envoy in &envoys {
            assert_eq!(send(envoy, 1, tenant).await, [200]);
        }
    }
    // Copies keep their order, so the earlier counts are at their backups once these keys are.
    for round in 2..4 {
        for tenant in (round - 1) * TENANTS..round * TENANTS {
            send(&envoys[tenant % 3], 1, tenant).await;
        }
        let copies = (2 * round * TENANTS) as u64;
        until("all keys have a copy", async || {
            fleet.sum("weir_keys") >= copies
        })
        .await;
    }
    let killed = fleet.largest_owner();
    let others = [(killed + 1) % 3, (killed + 2) % 3];
    fleet.nodes[killed].kill();
    fleet.stop(killed, Signal::SIGKILL).await;
    fleet.wait_until_shared_by(others);
    let [first, second] = others.map(|host| &envoys[host]);
    for tenant in 0..TENANTS {
        let statuses = [send(first, 1, tenant).await, send(second, 2, tenant).await];
        assert_eq!(statuses.concat(), [200, 200, 429], "tenant {tenant}");
    }
    assert_eq!(first.errors().await + second.errors().await, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn partitions_follow_the_requests_and_planned_moves_lose_no_count() {
    let limits = "[[limit]]\nname = \"strict\"\nquota = \"1M requests/month\"\npromise = \"strict\"\n\
                  [[limit]]\nname = \"elastic\"\nquota = \"1M requests/month\"";
    let mut fleet = EchoFleet::<3>::start_with_long_lease(limits).await;
    let addresses = fleet.gates.each_ref().map(|gate| gate.http);
    let traffic = Traffic::start(&addresses[..1], 4, Duration::from_millis(20));
    fleet.owned_by(0).await;
    fleet.gates[0].reload().await;
    traffic.gets(50, 200).await;
    traffic.redirect(&addresses[1..2]).await;
    fleet.owned_by(1).await;
    traffic.redirect(&addresses[2..]).await;
    fleet.stop(1, Signal::SIGTERM).await;
    fleet.start_again(1);
    fleet.owned_by(2).await;
    let mut drain = fleet.nodes[0].weir(&["drain", "node-3"]);
    assert!(drain.status().unwrap().success());
    fleet.wait_until_shared_by(0..2);
    let answers = traffic.finish().await;
    assert_eq!(answers.statuses(), [200]);
    assert_eq!(answers.count(200), fleet.backend.received().len());
    let mut left = 1_000_000 - answers.count(200);
    until("both limits have counted every request", async || {
        let reply = fleet.gates[1].get("/", &[]).await;
        left -= 1;
        let limits = reply.header("ratelimit").unwrap();
        assert!(
            limits.contains(&format!("\"strict\";r={left};")),
            "{left}: {limits}"
        );
        // Blocks of the elastic limit return a tick later.
        limits.contains(&format!("\"elastic\";r={left};"))
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_gate_with_the_certificate_of_another_host_is_refused_and_named_once() {
    let fleet = EchoFleet::<1>::start("", |gate| gate).await;
    let (day, foreign) = (Duration::from_secs(86_400), NodeId::from_u128(7));
    let authority = Authority::create(day).unwrap();
    let issued = authority
        .issue(Subject::Gate(foreign), "gate", day)
        .unwrap();
    let gate = gate_beside(&fleet.nodes[0]);
    let files = [
        ("ca", authority.certificate()),
        ("certificate", &issued.certificate),
        ("key", &issued.key),
    ];
    let gate = files.into_iter().fold(gate, |gate, (name, text)| {
        let file = gate.write(name, text);
        gate.set_text(&format!("peers.tls.{name}_file"), file.display())
    });
    let name = format!("weir:gate:{foreign}");
    let mut gate = gate.start().await;
    gate.logs(&name).await;
    gate.spawn();
    gate.logs(&name).await;
    assert_eq!(fleet.nodes[0].log().matches(&name).count(), 1);
    assert_eq!(gate.metric("weir_gate_has_lease").await, 0.0);
}
