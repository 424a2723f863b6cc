//! Changes of the limits whose term ends before they are stored.

use std::{fs, thread};

use serde_json::Value;
use weir_testkit::{Node, Options, Ran, Znodes, ZooKeeperServer, wait_until};

/// The first position in the queue of the lock that a change needs.
const HOLDER: &str = "/locks/policy/holder-n--1";

/// Runs `weir`, and stores a newer term while its change waits for the lock.
fn across_terms(node: &Node, znodes: &Znodes, words: &[&str]) -> Ran {
    znodes.create(&[(HOLDER, "")]);
    thread::scope(|scope| {
        let command = scope.spawn(|| Ran::of(&mut node.weir(words)));
        wait_until("the change waits for the lock", || {
            znodes.children("/locks/policy").len() == 2
        });
        let mut record: Value = serde_json::from_slice(&znodes.read("/term").unwrap()).unwrap();
        record["term"] = (record["term"].as_u64().unwrap() + 1).into();
        record["leader"] = Value::Null;
        znodes.write("/term", record.to_string().as_bytes());
        znodes.delete(&[HOLDER]);
        command.join().unwrap()
    })
}

#[test]
fn a_change_goes_on_in_the_next_term() {
    let zookeeper = ZooKeeperServer::start(Options::default()).unwrap();
    let [node] = Node::fleet(&zookeeper.connect_string());
    let znodes = Znodes::connect(&zookeeper.connect_string());
    let file = node.path("limits.toml");
    let apply = ["apply", file.to_str().unwrap()];
    let limit = "version = 1\n[[limit]]\nname = 'dns'\nproto = 'udp'\nports = [53]\n";

    fs::write(&file, format!("{limit}rate = '10k packets/s'")).unwrap();
    Ran::of(&mut node.weir(&apply)).expect(0, &["revision 1"]);
    fs::write(&file, format!("{limit}rate = '20k packets/s'")).unwrap();
    across_terms(&node, &znodes, &apply).expect(0, &["revision 2"]);
    across_terms(&node, &znodes, &["rollback", "1"]).expect(0, &["revision 3"]);
    // The next leader may have another revision before the active one.
    across_terms(&node, &znodes, &["rollback"]).fails_with("try again");
}
