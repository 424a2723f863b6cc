//! The document, API keys and experiments of running nodes, when ZooKeeper loses them.

use std::fs;

use serde_json::json;
use weir_testkit::{Node, Options, Znodes, ZooKeeperServer, wait_until};

use super::support::{add_key, customers, document, lone_node, service, weir, with_file};

/// Waits until a node has saved a text in its copy of the document and the keys, and not another.
pub(super) fn has_saved(node: &Node, present: &str, absent: &str) {
    wait_until(&format!("the node has saved {present}"), || {
        let saved = fs::read_to_string(node.path("state/requests.json")).unwrap_or_default();
        saved.contains(present) && !saved.contains(absent)
    });
}

#[test]
fn the_newest_copy_prevails_over_an_empty_store_and_over_a_lagging_host() {
    let zookeeper = ZooKeeperServer::start(Options::default()).unwrap();
    let servers = zookeeper.connect_string();
    let [mut current, mut lagging] = Node::fleet(&format!("{servers}/old"));
    let service = service();
    with_file(&current, "apply -", &document(service, "first")).text();
    add_key(&current, "kept");
    add_key(&current, "revoked");
    has_saved(&lagging, "revoked", "newer");
    lagging.kill();
    weir(&current, "key revoke partners revoked").text();
    add_key(&current, "added");
    with_file(&current, "apply -", &document(service, "newer")).text();
    has_saved(&current, "newer", "revoked");
    has_saved(&current, "added", "revoked");

    // The znodes below another path are empty, as if ZooKeeper had been replaced.
    let replacement = format!("{servers}/new");
    let znodes = Znodes::connect(&replacement);
    lagging.move_to(&replacement);
    wait_until("the lagging host has stored its copy", || {
        znodes.children("/api-keys").len() == 2 && znodes.read("/requests").is_some()
    });
    current.move_to(&replacement);
    has_saved(&lagging, "newer", "revoked");
    has_saved(&lagging, "added", "revoked");
    assert_eq!(customers(&lagging), ["added", "kept"]);

    // A host that returns does not undo what an operator has changed since.
    lagging.kill();
    weir(&current, "key revoke partners kept").text();
    lagging.restart();
    has_saved(&lagging, "added", "kept");
    assert_eq!(customers(&current), ["added"]);
}

#[test]
fn a_running_node_stores_lost_experiments_keys_and_confirmations_again() {
    let zookeeper = ZooKeeperServer::start(Options::default()).unwrap();
    let node = lone_node(&zookeeper, "");
    let znodes = Znodes::connect(&zookeeper.connect_string());
    let file = document(service(), "first");
    with_file(&node, "apply - --confirm-within 1h", &file).text();
    let on_trial = znodes.read("/requests").unwrap();
    weir(&node, "confirm --document requests").text();
    wait_until("the node has seen the confirmation", || {
        let history = weir(&node, "history --document requests --json").json();
        history["versions"][0]["confirm_within_ms"].is_null()
    });
    znodes.write("/requests", &on_trial);
    wait_until("the trial has ended again", || {
        !String::from_utf8(znodes.read("/requests").unwrap())
            .unwrap()
            .contains("trial")
    });

    let slower = file.replace("auth = []", "auth = []\ntimeout = \"9s\"");
    with_file(&node, "apply - --to 10%", &slower).text();
    add_key(&node, "acme");
    has_saved(&node, "acme", "other");
    let state = || weir(&node, "experiment --json").json()["experiments"][0]["state"].take();
    wait_until("the node has the experiment", || {
        node.page("/metrics")
            .is_some_and(|page| page.contains("experiment=\""))
    });
    znodes.delete(&["/requests", "/api-keys", "/experiments"]);
    add_key(&node, "other");
    assert_eq!(customers(&node), ["acme", "other"]);
    assert_eq!(state(), json!("running"));
}

#[test]
fn a_failed_write_of_the_saved_keys_is_repeated() {
    let zookeeper = ZooKeeperServer::start(Options::default()).unwrap();
    let node = lone_node(&zookeeper, "");
    let file = node.path("state/requests.json");
    fs::create_dir(&file).unwrap();
    with_file(&node, "apply -", &document(service(), "1")).text();
    wait_until("the write has failed", || {
        node.log().contains("cannot save the requests document")
    });
    fs::remove_dir(&file).unwrap();
    wait_until("the file is written", || file.is_file());
}

#[test]
fn fences_of_locks_grow_across_a_loss_of_data() {
    let mut zookeeper = ZooKeeperServer::start(Options::default()).unwrap();
    let mut nodes: [Node; 2] = Node::fleet(&zookeeper.connect_string());
    let fence = |node: &Node| -> u64 {
        let printed = weir(node, "lock job -- printenv WEIR_LOCK_FENCE").text();
        printed.trim().parse().unwrap()
    };
    // The new server does not reach these transaction numbers during the test.
    let znodes = Znodes::connect(&zookeeper.connect_string());
    (0..300).for_each(|_| znodes.write("/locks", b""));
    let before = fence(&nodes[0]);
    wait_until("the fence is saved", || {
        let saved = fs::read_to_string(nodes[0].path("state/fence")).unwrap_or_default();
        saved.trim().parse().is_ok_and(|saved: u64| saved >= before)
    });

    nodes.iter_mut().for_each(Node::kill);
    zookeeper.restart_empty().unwrap();
    nodes.iter_mut().for_each(Node::restart);
    let znodes = Znodes::connect(&zookeeper.connect_string());
    wait_until("the fences are raised", || {
        znodes.read("/fence-base").is_some()
    });
    let after = [fence(&nodes[1]), fence(&nodes[0])];
    assert!(
        before < after[0] && after[0] < after[1],
        "{before} {after:?}"
    );
}
