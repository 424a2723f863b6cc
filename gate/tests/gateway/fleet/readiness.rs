//! `/readyz` of a gate that serves worse than the others.

use super::hosts::EchoFleet;
use crate::gateway::support::{Client, Gate, request, until};

async fn fails_with(gate: &Gate, reason: &str) {
    until(reason, async || {
        let reply = gate.page("/readyz").await;
        reply.status == 503 && reply.body.contains(reason)
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_gate_is_not_ready_when_removed_or_without_a_lease_unless_no_gate_has_one() {
    let mut fleet = EchoFleet::<3>::start("", |gate| gate).await;
    fleet.nodes[2].kill();
    fails_with(&fleet.gates[2], "no lease although other gates have one").await;
    fleet.nodes[2].restart();
    fleet.gates[2].metric_reaches("weir_gate_ready", 1.0).await;
    fleet.weir(0, &["remove", "node-3"]);
    fails_with(&fleet.gates[2], "removed from the fleet").await;
    fleet.nodes[..2].iter_mut().for_each(|node| node.kill());
    for gate in &fleet.gates[..2] {
        until("it is ready without a lease", async || {
            gate.metric("weir_gate_has_lease").await == 0.0
                && gate.page("/readyz").await.status == 200
        })
        .await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_gate_with_only_ports_for_applications_has_the_actions_when_it_is_ready() {
    let only_api = |gate: Gate| gate.without("http.listen").with_api();
    let fleet = EchoFleet::<1>::start("[[action]]\nname = \"export\"", only_api).await;
    let gate = &fleet.gates[0];
    let headers = [("host", "localhost"), ("content-type", "application/json")];
    let call = request("POST", "/v1/take", &headers, r#"{"action":"export"}"#);
    let reply = Client::http1(gate.api_http()).await.send(call).await;
    assert_eq!(reply.json()["allowed"], true, "{reply:?}");
    gate.logs("does not serve the fleet's routes").await;
    assert!(!gate.log().contains("serves no clients"));
}
