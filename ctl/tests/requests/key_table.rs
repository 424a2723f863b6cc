//! The move of API keys into their table, and the table after losses of data.

use std::{collections::BTreeMap, thread};

use weir_testkit::{Node, Options, Znodes, ZooKeeperServer, wait_until};

use super::support::{
    Answers as _, Client, add_key, customers, document, gate_beside, lone_node, old_daemon,
    service, weir, with_file,
};

pub(super) const MAX_SINGLE_KEYS: usize = 10_000;
const SHARDS: usize = 256;

#[test]
fn keys_move_once_every_member_reads_the_table_and_none_fails_meanwhile() {
    let zookeeper = ZooKeeperServer::start(Options::default()).unwrap();
    let [first, mut second] = Node::fleet(&zookeeper.connect_string());
    let znodes = Znodes::connect(&zookeeper.connect_string());
    with_file(&first, "apply -", &document(service(), "1")).text();
    let kept = add_key(&first, "kept");
    znodes.create_single_keys(MAX_SINGLE_KEYS as u64 - 2);
    let revoked = add_key(&first, "revoked");

    second.kill();
    wait_until("the second node is gone", || {
        znodes.children("/live").len() == 1
    });
    weir(&first, "key add partners new").fails_with("too old to read 10001 API keys: node-2");
    let old = old_daemon(&zookeeper, 9);
    weir(&first, "key add partners new")
        .fails_with("edge-old (version 0.0.9) cannot read 10001 API keys");
    assert_eq!(znodes.children("/api-keys").len(), MAX_SINGLE_KEYS);
    drop(old);
    second.restart();
    let gate = gate_beside(&second);
    gate.answers("/closed", &revoked, "200 revoked");
    wait_until("only the two nodes are members", || {
        weir(&first, "remove edge-old --powered-off");
        let [mut live, mut members] = ["/live", "/roster"].map(|path| znodes.children(path));
        live.sort();
        members.sort();
        live.len() == 2 && live == members
    });

    thread::scope(|scope| {
        let moving = scope.spawn(|| gate.answers("/closed", &add_key(&first, "new"), "200 new"));
        let mut client = Client::connect(gate.proxy).unwrap();
        while !moving.is_finished() {
            assert_eq!(client.get("/closed", &kept).unwrap(), "200 kept");
        }
    });
    assert_eq!(znodes.children("/api-keys").len(), SHARDS);

    let backup = weir(&first, "backup - --timeout 60s").text();
    let other = lone_node(&zookeeper, "/other");
    with_file(&other, "restore - --timeout 60s", &backup).expect(0, &["10001 API keys"]);
    assert_eq!(customers(&other).len(), MAX_SINGLE_KEYS + 1);
    weir(&first, "key revoke partners revoked").text();
    gate.answers("/closed", &revoked, "401");
}

#[test]
fn the_table_outlasts_an_interrupted_move_an_older_copy_and_damage() {
    let zookeeper = ZooKeeperServer::start(Options::default()).unwrap();
    let mut node = lone_node(&zookeeper, "");
    let znodes = Znodes::connect(&zookeeper.connect_string());
    with_file(&node, "apply -", &document(service(), "1")).text();
    let revoked = add_key(&node, "revoked");
    znodes.create(&[("/api-keys/00", r#"{"format":1,"rows":[]}"#)]);
    add_key(&node, "kept");
    let table = || {
        let paths = znodes
            .children("/api-keys")
            .into_iter()
            .map(|name| format!("/api-keys/{name}"));
        BTreeMap::from_iter(paths.map(|path| (path.clone(), znodes.read(&path).unwrap())))
    };
    let older = table();
    assert_eq!(older.len(), SHARDS);
    weir(&node, &format!("key revoke {revoked}")).text();
    add_key(&node, "added");
    super::recovery::has_saved(&node, "added", "revoked");

    node.kill();
    older
        .iter()
        .for_each(|(path, data)| znodes.write(path, data));
    znodes.write("/api-keys", br#"{"recovered_from_ms":1}"#);
    node.restart();
    node.wait_until_ready();
    assert_eq!(customers(&node), ["added", "kept"]);

    let newer = table();
    znodes.delete(&["/api-keys"]);
    assert_eq!(customers(&node), ["added", "kept"]);
    assert!(table() == newer);

    newer.keys().for_each(|path| znodes.write(path, b"damaged"));
    weir(&node, "key revoke partners added").text();
    assert_eq!(customers(&node), ["kept"]);
}
