//! The move of API keys into their table, and the table after losses of data.

use std::{collections::BTreeMap, fs, thread};

use weir_model::requests::ApiKey;
use weir_testkit::{Node, Options, Znodes, ZooKeeperServer};

use super::support::{
    Answers as _, Client, add_key, customers, document, gate_beside, lone_node, service, weir,
    weir_in, with_file,
};

/// Maximum number of keys to which release 0.8.0 gives a znode each.
pub(super) const MAX_SINGLE_KEYS: usize = 10_000;
const SHARDS: usize = 256;

/// Stores the keys of a file for `weir key import` with a znode each, in a fleet without keys.
pub(super) fn store_single_keys(znodes: &Znodes, rows: &str) {
    let directory = tempfile::tempdir().unwrap();
    let path = |name| directory.path().join(name);
    fs::write(path("edge.toml"), document(service(), "1")).unwrap();
    fs::write(path("rows"), rows).unwrap();
    weir_in(directory.path(), "key import rows --file edge.toml").text();
    let records = fs::read_to_string(path("edge.keys")).unwrap();
    let singles = records.lines().map(|record| {
        let key: ApiKey = serde_json::from_str(record).unwrap();
        (format!("/api-keys/{}", key.id()), record)
    });
    znodes.create(&[("/api-keys", "")]);
    znodes.create(&Vec::from_iter(singles));
}

#[test]
fn the_next_change_moves_single_keys_and_none_fails_meanwhile() {
    let zookeeper = ZooKeeperServer::start(Options::default()).unwrap();
    let [first, second] = Node::fleet(&zookeeper.connect_string());
    let znodes = Znodes::connect(&zookeeper.connect_string());
    with_file(&first, "apply -", &document(service(), "1")).text();
    let [kept, revoked] = ["key-of-kept", "key-of-revoked"].map(str::to_owned);
    let rows = format!("auth,customer,key\npartners,kept,{kept}\npartners,revoked,{revoked}\n");
    store_single_keys(&znodes, &rows);
    znodes.create_single_keys(MAX_SINGLE_KEYS as u64 - 2);
    let gate = gate_beside(&second);
    gate.answers("/closed", &revoked, "200 revoked");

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
    let revoked = "key-of-revoked";
    store_single_keys(
        &znodes,
        &format!("auth,customer,key\npartners,revoked,{revoked}\n"),
    );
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
    weir(&node, "key revoke partners revoked").text();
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
