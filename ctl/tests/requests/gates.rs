//! The way of documents and keys to the gates of a fleet.

use std::{
    collections::BTreeMap,
    fs,
    net::SocketAddr,
    sync::mpsc::{self, RecvTimeoutError},
    thread,
    time::{Duration, Instant},
};

use weir_testkit::{Node, Options, ZooKeeperServer, wait_until};

use super::support::{Answers as _, Client, document, gate_beside, service, weir, with_file};

/// Sends requests, every second one on a new connection, until the sender of `stop` is dropped. Returns the
/// number of each answer.
fn load(gate: SocketAddr, stop: &mpsc::Receiver<()>) -> BTreeMap<String, u32> {
    let mut kept = Client::connect(gate).unwrap();
    let mut answers = BTreeMap::new();
    while stop.recv_timeout(Duration::from_millis(4)) == Err(RecvTimeoutError::Timeout) {
        let fresh = Client::connect(gate).and_then(|mut client| client.get("/open", ""));
        for answer in [fresh, kept.get("/open", "")] {
            *answers
                .entry(answer.unwrap_or_else(|error| error.to_string()))
                .or_default() += 1;
        }
    }
    answers
}

#[test]
fn no_request_fails_while_a_route_changes_and_a_trial_ends() {
    let zookeeper = ZooKeeperServer::start(Options::default()).unwrap();
    let nodes: [Node; 2] = Node::fleet(&zookeeper.connect_string());
    let service = service();
    with_file(&nodes[0], "apply -", &document(service, "0")).text();
    let gates = nodes.each_ref().map(gate_beside);
    let in_force = |mark: &str| {
        gates
            .iter()
            .for_each(|gate| gate.answers("/open", "", &format!("200 {mark}")))
    };
    in_force("0");

    let loads = gates.each_ref().map(|gate| {
        let (address, (running, stop)) = (gate.proxy, mpsc::channel());
        (running, thread::spawn(move || load(address, &stop)))
    });
    for change in 1..=20 {
        with_file(
            &nodes[change % 2],
            "apply -",
            &document(service, &change.to_string()),
        )
        .text();
        in_force(&change.to_string());
    }
    with_file(
        &nodes[0],
        "apply - --confirm-within 10s",
        &document(service, "on-trial"),
    )
    .text();
    in_force("on-trial");
    in_force("20");
    for (running, load) in loads {
        drop(running);
        let answers = load.join().unwrap();
        assert!(
            answers.keys().all(|answer| answer.starts_with("200 ")),
            "{answers:?}"
        );
        assert!(answers.contains_key("200 on-trial"), "{answers:?}");
    }
}

#[test]
fn keys_and_routes_outlast_each_process_and_zookeeper() {
    let mut zookeeper = ZooKeeperServer::start(Options::default()).unwrap();
    let [one, mut two] = Node::fleet(&zookeeper.connect_string());
    let service = service();
    weir(&one, "key add partners acme").fails_with("the fleet has no requests file");
    for mark in ["first", "second"] {
        with_file(&one, "apply -", &document(service, mark)).text();
    }
    weir(&one, "key add staff acme").fails_with("no [[auth]] \"staff\" with api_keys");
    let mut gate = gate_beside(&two);
    let add = |customer| {
        weir(&one, &format!("key add partners {customer}"))
            .text()
            .trim()
            .to_owned()
    };
    let [acme, other] = ["acme", "other"].map(add);
    gate.answers("/closed", &other, "200 other");

    // The gate finds the new process of its node, and a rollback changes no key.
    two.restart();
    weir(&one, "key revoke partners/other").text();
    weir(&one, "rollback --document requests").text();
    gate.answers("/open", "", "200 first");
    gate.answers("/closed", &other, "401");
    assert!(weir(&two, "key list").text().contains("acme"));

    let copies = [two.path("state/requests.json"), gate.path("state/requests")];
    wait_until("both have saved the last changes", || {
        let mut copies = copies.iter().map(|path| fs::read(path).unwrap_or_default());
        copies.all(|copy| {
            let copy = String::from_utf8_lossy(&copy);
            // The first version, from before the keys, has the same mark.
            let is_latest = copy.contains("first") && copy.contains("acme");
            is_latest && !copy.contains("other") && !copy.contains(&acme)
        })
    });
    zookeeper.kill();
    two.kill();
    gate.restart_without_waiting();
    gate.answers("/closed", &acme, "200 acme");

    gate.process.kill();
    fs::remove_file(&copies[1]).unwrap();
    two.restart();
    gate.restart_without_waiting();
    gate.answers("/closed", &acme, "200 acme");
    gate.answers("/closed", &other, "401");
}

/// With `--nocapture` it prints the time from the start of each command until all gates follow it.
#[test]
fn changes_reach_three_hosts_also_among_five_thousand_routes() {
    let zookeeper = ZooKeeperServer::start(Options::default()).unwrap();
    let nodes: [Node; 3] = Node::fleet(&zookeeper.connect_string());
    let route = |n| {
        format!(
            "[[route]]\nname = \"r{n}\"\npath = \"/g{}/{n}\"\nservice = \"echo\"\nauth = []\n",
            n % 50
        )
    };
    let base = document(service(), "first");
    with_file(&nodes[0], "apply -", &base).text();
    let gates = nodes.each_ref().map(gate_beside);
    gates
        .iter()
        .for_each(|gate| gate.answers("/g0/0", "", "404"));
    let key = weir(&nodes[0], "key add partners acme")
        .text()
        .trim()
        .to_owned();
    gates
        .iter()
        .for_each(|gate| gate.answers("/closed", &key, "200 acme"));
    let begun = Instant::now();
    weir(&nodes[0], "key revoke partners acme").text();
    gates
        .iter()
        .for_each(|gate| gate.answers("/closed", &key, "401"));
    println!("revoked key: {:?}", begun.elapsed());
    for last in (0..5).chain(5_000..5_002) {
        let text = base.clone() + &(0..=last).map(route).collect::<String>();
        let (path, begun) = (format!("/g{}/{last}", last % 50), Instant::now());
        with_file(&nodes[last % 3], "apply -", &text).text();
        gates.iter().for_each(|gate| gate.answers(&path, "", "200"));
        println!("{} routes: {:?}", last + 3, begun.elapsed());
    }
}
