//! API keys that exist already or that expire, and clients without a key.

use std::{fs, process::Command};

use serde_json::{Value, json};
use weir_model::requests::ApiKey;
use weir_testkit::{Node, Options, Ran, Znodes, ZooKeeperServer, program, wait_until};

use super::support::{
    Answers as _, customers, document, gate_alone, gate_beside, service, weir, weir_in, with_file,
};

const KEY: &str = "sk-of/another+gateway-0123";

#[test]
fn a_key_from_standard_input_is_stored_once_and_never_shown() {
    let gate = gate_alone(&document(service(), "mark"));
    let key = |words: &str, input: &str| {
        let mut weir = Command::new(program("weir"));
        weir.current_dir(gate.directory())
            .args(["key", "--file", "edge.toml"])
            .args(words.split(' '));
        Ran::with_input(weir, input)
    };
    let add = "add partners acme --from-stdin --json";
    for input in ["\n", "one\ntwo", "Bearer key", "clé"] {
        key(add, input).fails_with("expected one key");
    }
    assert!(!key(add, &format!("{KEY}\r\n")).text().contains(KEY));
    key(add, KEY).fails_with("stored already");
    assert!(key(add, "short").errors.contains("may be guessed"));
    gate.answers("/closed", KEY, "200 acme");
    key(&format!("revoke {KEY}"), "").text();
    gate.answers("/closed", KEY, "401");
}

#[test]
fn a_key_expires_and_its_record_has_the_end_in_auth() {
    let gate = gate_alone(&document(service(), "mark"));
    let key = |words: &str| weir_in(gate.directory(), &format!("key {words} --file edge.toml"));
    assert_eq!(key("add partners acme --expires 0s").code, Some(2));
    let brief = key("add partners brief --expires 1s").text();
    let added = key("add partners acme --expires 90day --json").json();
    let end = added["created_at_seconds"].as_u64().unwrap() + 90 * 86_400;
    assert_eq!(
        (&added["auth"], &added["expires_at_seconds"]),
        (&json!("partners"), &json!(end))
    );
    gate.answers("/closed", added["key"].as_str().unwrap(), "200 acme");
    gate.answers("/closed", brief.trim(), "401");
    key("list").expect(0, &["in 89 days", "expired"]);

    let file = fs::read_to_string(gate.path("edge.keys")).unwrap();
    let record: Value = file.lines().last().unwrap().parse().unwrap();
    assert_eq!(record["auth"], format!("partners until {end}"));
}

#[test]
fn a_key_that_is_added_again_replaces_its_record_in_every_copy() {
    let zookeeper = ZooKeeperServer::start(Options::default()).unwrap();
    let [one, mut two] = Node::fleet(&zookeeper.connect_string());
    with_file(&one, "apply -", &document(service(), "mark")).text();
    let has_saved = |node: &Node, text: &str| {
        wait_until(&format!("the node has saved {text}"), || {
            fs::read_to_string(node.path("state/requests.json"))
                .is_ok_and(|saved| saved.contains(text))
        });
    };
    let add = |words: &str| with_file(&one, &format!("key add partners {words} --from-stdin"), KEY);
    let id = add("first --expires 1day --json").json()["id"].take();
    add("second").fails_with("stored already");
    let listed = weir(&two, "key list --json").json();
    assert!(listed["keys"][0]["expires_at_seconds"].is_u64());
    let backup = one.path("backup.json");
    weir(&one, &format!("backup {}", backup.display())).text();
    let znodes = Znodes::connect(&zookeeper.connect_string());
    let shard = ApiKey::shard_of_id(id.as_str().unwrap()).unwrap();
    let path = format!("/api-keys/{shard:02x}");
    let first_record = znodes.read(&path).unwrap();

    // One host misses both changes.
    has_saved(&two, "first");
    two.kill();
    weir(&one, "key revoke partners first").text();
    add("second --expires 1h").text();
    two.restart();
    gate_beside(&two).answers("/closed", KEY, "200 second");

    // ZooKeeper loses both.
    has_saved(&one, "second");
    znodes.write(&path, &first_record);
    znodes.write("/api-keys", br#"{"recovered_from_ms":1}"#);
    znodes.create(&[("/api-keys/000000000000", "")]);
    wait_until("the record is stored again", || {
        znodes.read(&path).unwrap() != first_record
    });
    assert_eq!(customers(&one), ["second"]);

    weir(&one, &format!("restore {} --force", backup.display())).text();
    assert_eq!(weir(&two, "key list --json").json(), listed);
}

#[test]
fn explain_check_and_replay_show_anonymous_clients() {
    let file = document(service(), "mark").replace("[\"partners\"]", "['partners', 'anonymous']")
        + "[[limit]]\nname = 'daily'\nper = 'customer'\nrate = '9 requests/s'\nplans.anonymous = '1 requests/day'";
    let gate = gate_alone(&file);
    let here = gate.directory();
    for (key, status) in [("", "200"), ("", "429"), ("wrong", "401")] {
        gate.answers("/closed", key, status);
    }
    let mut explain = Command::new(program("weir"));
    explain.env("WEIR_ADDRESS", here.join("weir-gate.sock"));
    explain.args("explain GET http://a/closed --client 192.0.2.7".split(' '));
    Ran::with_input(explain, "").expect(0, &["plan anonymous", "1 of 1 left for 192.0.2.7"]);
    assert_eq!(
        weir_in(here, "check edge.toml --json").json()["routes"][1]["auth"],
        json!(["partners", "anonymous"])
    );
    wait_until("the log has the last request", || {
        fs::read_to_string(here.join("access.log"))
            .unwrap()
            .contains("wrong_credential")
    });
    let outcome = weir_in(here, "replay edge.toml --log access.log --json").json();
    assert_eq!([&outcome["limited"], &outcome["without_customer"]], [1, 1]);
}
