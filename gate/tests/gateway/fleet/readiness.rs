//! `/readyz` of a gate that serves worse than the others.

use super::hosts::Fleet;
use crate::gateway::support::{Gate, until};

async fn fails_with(gate: &Gate, reason: &str) {
    until(reason, async || {
        let reply = gate.page("/readyz").await;
        reply.status == 503 && reply.body.contains(reason)
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_gate_is_not_ready_when_removed_or_without_a_lease_unless_no_gate_has_one() {
    let mut fleet = Fleet::<3>::start("", |gate| gate).await;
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
