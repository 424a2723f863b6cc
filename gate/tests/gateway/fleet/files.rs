//! The files in a gate's state directory, when they cannot be written or are damaged.

use std::fs;

use nix::sys::signal::Signal;

use super::{
    hosts::EchoFleet,
    strict::{left, strict_quota},
};
use crate::gateway::support::{Gate, until};

#[tokio::test(flavor = "multi_thread")]
async fn a_failed_write_of_the_keys_is_repeated() {
    let block = |gate: Gate| {
        gate.write(
            "state/requests/obstacle",
            "a directory in place of the file",
        );
        gate
    };
    let fleet = EchoFleet::<1>::start("", block).await;
    let gate = &fleet.gates[0];
    gate.logs("cannot save the document and the keys").await;
    let copy = gate.directory().join("state/requests");
    fs::remove_dir_all(&copy).unwrap();
    until("the copy is written", async || copy.is_file()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn damaged_copies_are_logged_and_the_gate_waits_for_its_node() {
    let mut fleet = EchoFleet::<1>::start("", |gate| gate).await;
    fleet.stop(0, Signal::SIGKILL).await;
    fleet.nodes[0].kill();
    let gate = &mut fleet.gates[0];
    for file in ["state/requests", "state/bans", "state/endpoints"] {
        gate.write(file, "\0\0\0\0");
    }
    gate.spawn();
    gate.serving().await;
    for (file, content) in [
        ("requests", "document and the keys"),
        ("bans", "bans"),
        ("endpoints", "endpoints"),
    ] {
        gate.logs(&format!("cannot read the file with the {content}"))
            .await;
        let kept = gate.directory().join(format!("state/{file}.unreadable"));
        assert_eq!(fs::read(kept).unwrap(), [0; 4]);
    }
    assert_eq!(gate.get("/", &[]).await.status, 503);

    fleet.nodes[0].restart();
    until("the gate has the node's document", async || {
        fleet.gates[0].get("/", &[]).await.status == 200
    })
    .await;
}

/// Removes the last byte of a gate's file of counters.
fn cut_counters(gate: &Gate) {
    for entry in fs::read_dir(gate.state_directory()).unwrap() {
        let path = entry.unwrap().path();
        if path.to_string_lossy().contains("/counters-") {
            let bytes = fs::read(&path).unwrap();
            fs::write(&path, &bytes[..bytes.len() - 1]).unwrap();
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_file_that_is_cut_short_gives_way_to_the_copy_or_closes_the_quota() {
    let mut fleet = EchoFleet::<2>::start(&strict_quota(50), Gate::with_state_in_memory).await;
    let before = left(&fleet.gates[0]).await;
    // Without nodes, no row changes between the two ends.
    fleet.nodes.iter_mut().for_each(|node| node.kill());
    for host in 0..2 {
        fleet.stop(host, Signal::SIGKILL).await;
    }
    cut_counters(&fleet.gates[0]);
    fleet.nodes.iter_mut().for_each(|node| node.restart());
    fleet.start_again(0);
    assert_eq!(fleet.gates[0].get("/", &[]).await.status, 503);
    fleet.gates[0].logs("it is cut short").await;
    fleet.gates[0].logs("their strict quotas refuse").await;
    fleet.start_again(1);
    assert_eq!(left(&fleet.gates[0]).await, before - 1);
    fleet.gates[0].logs("the fleet uses other copies").await;
}
