//! Bans at a gate behind a proxy.

use std::fs;

use nix::sys::signal::Signal;

use super::hosts::EchoFleet;
use crate::gateway::support::{Gate, until};

const BANNED: &str = "198.51.100.7";
const LIMIT: &str =
    "[[limit]]\nname = \"address\"\nper = [\"address\"]\nrate = \"1000 requests/day\"\n";

/// Returns the status of a client's request, and of the proxy's subrequest about it.
async fn statuses(gate: &Gate, client: &str) -> [u16; 2] {
    let headers = [
        ("x-forwarded-for", client),
        ("x-forwarded-method", "GET"),
        ("x-forwarded-host", "gate.test"),
        ("x-forwarded-uri", "/"),
    ];
    let request = gate.get("/", &headers).await;
    let subrequest = gate.get("/weir/authorize", &headers).await;
    [request.status, subrequest.status]
}

async fn gets(gate: &Gate, client: &str, status: u16) {
    until(&format!("{client} gets {status}"), async || {
        statuses(gate, client).await == [status; 2]
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn banned_clients_get_403_until_the_end_also_without_the_node() {
    let behind_proxy = |gate: Gate| {
        let log = gate.directory().join("access.log");
        gate.set("client.trusted_proxies", r#"["127.0.0.1/32"]"#)
            .set("client.forward_auth", r#"["127.0.0.1/32"]"#)
            .set_text("log.access", log.display())
    };
    let mut fleet = EchoFleet::<1>::start("", behind_proxy).await;
    let gate = &fleet.gates[0];
    gets(gate, BANNED, 200).await;
    fleet.weir(
        0,
        &["ban", BANNED, "2001:db8::1", "192.0.2.0/24", "--for", "1h"],
    );
    for client in [BANNED, "::ffff:198.51.100.7", "2001:db8::2", "192.0.2.9"] {
        assert_eq!(statuses(gate, client).await, [403; 2], "{client}");
    }
    assert_eq!(statuses(gate, "198.51.100.8").await, [200; 2]);
    fleet.weir(0, &["unban", "192.0.2.0/24"]);
    assert_eq!(statuses(gate, "192.0.2.9").await, [200; 2]);

    // A refusal is counted, logged and explained, and costs no limit a token.
    fleet.apply(&fleet.backend.requests(LIMIT)).await;
    let metric = r#"weir_requests_total{route="all",verdict="refused",reason="banned"}"#;
    let before = gate.metric(metric).await;
    assert_eq!(statuses(gate, BANNED).await, [403; 2]);
    assert_eq!(gate.metric(metric).await, before + 2.0);
    let explained = fleet.weir(
        0,
        &["explain", "GET", "http://gate.test/", "--client", BANNED],
    );
    assert_eq!(explained["reason"], "banned");
    assert_eq!(explained["ban"]["prefix"], "198.51.100.7/32");
    let limit = &explained["limits"][0];
    assert!(
        limit["remaining"].is_u64() && limit["remaining"] == limit["capacity"],
        "{limit}"
    );
    until("the refusal is logged", async || {
        let log = fs::read_to_string(gate.directory().join("access.log"));
        log.is_ok_and(|log| log.contains(r#""status":403,"reason":"banned""#))
    })
    .await;

    gate.reload().await;
    assert_eq!(statuses(gate, BANNED).await, [403; 2]);

    // The ban of 192.0.2.1 ends while the node is down.
    fleet.apply(&fleet.backend.requests("")).await;
    let mut short = fleet.nodes[0].weir(&["ban", "192.0.2.1", "--for", "2s"]);
    until("the gate has the short ban", async || {
        short.output().unwrap().status.success() && statuses(gate, "192.0.2.1").await == [403; 2]
    })
    .await;
    fleet.nodes[0].kill();
    let gate = &fleet.gates[0];
    gets(gate, "192.0.2.1", 200).await;
    until("the bans are saved", async || {
        gate.directory().join("state/bans").exists()
    })
    .await;
    fleet.stop(0, Signal::SIGTERM).await;
    fleet.gates[0].spawn();
    fleet.gates[0].serving().await;
    gets(&fleet.gates[0], "192.0.2.9", 200).await;
    assert_eq!(statuses(&fleet.gates[0], BANNED).await, [403; 2]);
}
