//! A host far from ZooKeeper, in a fleet with the most single API keys and a full history.

use std::fs;

use serde_json::json;
use weir_testkit::{Node, Options, Znodes, ZooKeeperServer, distant, wait_until};

use super::{
    key_table::MAX_SINGLE_KEYS,
    support::{customers, document, lone_node, service, weir},
};

/// The number of versions that a fleet keeps.
const HISTORY_MAX: usize = 100;

#[test]
fn the_most_keys_and_a_full_history_reach_a_distant_host_and_fit_a_backup() {
    let zookeeper = ZooKeeperServer::start(Options::default()).unwrap();
    let near = lone_node(&zookeeper, "");
    // Together the versions are larger than any single message.
    let file = document(service(), "mark") + &format!("# {}\n", "x".repeat(30_000));
    let znodes = Znodes::connect(&zookeeper.connect_string());
    znodes.create(&[
        ("/requests", r#"{"version":0,"before":0}"#),
        ("/api-keys", ""),
    ]);
    // One version more shows that the history is full.
    let latest = HISTORY_MAX + 1;
    for version in 1..=latest {
        let path = format!("/requests/v_{version:010}");
        znodes.create(&[(path.clone(), &*file), (path + "/origin", "{}")]);
    }
    let state = json!({"version": latest, "before": latest - 1});
    znodes.write("/requests", state.to_string().as_bytes());
    znodes.create_single_keys(MAX_SINGLE_KEYS as u64);

    let far = Node::start(&distant(zookeeper.connect_string()), "far", "");
    wait_until("the distant host has all keys", || {
        let saved = fs::read_to_string(far.path("state/requests.json")).unwrap_or_default();
        saved.matches("seeded").count() == MAX_SINGLE_KEYS
    });

    let backup = near.path("backup.json").display().to_string();
    weir(&near, &format!("backup {backup} --timeout 60s")).text();
    let other = lone_node(&zookeeper, "/other");
    weir(&other, &format!("restore {backup} --timeout 60s")).text();
    assert_eq!(customers(&other).len(), MAX_SINGLE_KEYS);

    for node in [&far, &other] {
        let history = weir(node, "history --document requests --json").json();
        assert_eq!(history["versions"].as_array().unwrap().len(), HISTORY_MAX);
    }
}
