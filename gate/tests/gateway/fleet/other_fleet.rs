//! Rule 23: a gate whose host has moved to another fleet of the same name.

use std::fs;

use nix::sys::signal::Signal;
use weir_testkit::{Fleet, Node, Options, Ran, ZooKeeperServer, wait_until};

use super::{hosts::EchoFleet, strict::strict_quota};
use crate::gateway::support::{Gate, until};

/// Returns the names of the files that a gate has set aside.
fn set_aside(gate: &Gate) -> Vec<String> {
    let entries = |path| fs::read_dir(path).into_iter().flatten().flatten();
    let names = entries(gate.state_directory())
        .filter(|entry| entry.file_name().to_string_lossy().starts_with("other-"))
        .flat_map(|aside| entries(aside.path()));
    Vec::from_iter(names.map(|file| file.file_name().to_string_lossy().into_owned()))
}

#[tokio::test(flavor = "multi_thread")]
async fn a_gate_brings_neither_routes_nor_counters_into_the_new_fleet_of_its_host() {
    let mut fleet = EchoFleet::<1>::start(&strict_quota(50), |gate| gate).await;
    let Fleet {
        gates: [gate],
        nodes: [node],
        ..
    } = &mut *fleet;
    assert_eq!(gate.get("/", &[]).await.status, 200);
    let copy = gate.directory().join("state/requests");
    until("the gate has saved its routes", async || copy.is_file()).await;
    // This fleet has data, but neither a requests file nor a partition table.
    let zookeeper = ZooKeeperServer::start(Options::default()).unwrap();
    let [member] = Node::fleet(&zookeeper.connect_string());
    Ran::of(&mut member.weir(&["ban", "198.51.100.7", "--for", "1h"])).text();

    node.move_to(&zookeeper.connect_string());

    wait_until("the node has left its fleet", || {
        node.log().contains("its files are set aside")
    });
    assert_eq!(gate.ended().await.code(), Some(1));
    assert!(gate.log().contains("has left its fleet"), "{}", gate.log());
    gate.spawn();
    gate.serving().await;
    gate.metric_reaches("weir_partitions_owned", 256.0).await;
    assert_eq!(gate.get("/", &[]).await.status, 503);
    let files = set_aside(gate);
    assert!(files.iter().any(|name| name == "requests"), "{files:?}");
    let counters = files.iter().find(|name| name.starts_with("counters-"));
    assert!(!copy.with_file_name(counters.unwrap()).exists());

    gate.signal(Signal::SIGTERM);
    assert!(gate.ended().await.success());
    gate.spawn();
    gate.serving().await;
    assert_eq!(set_aside(gate), files, "the new fleet's files stay");
}
