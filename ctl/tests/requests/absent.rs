//! Commands while members are gone or leaving.

use std::fs;

use weir_testkit::{Node, Options, Znodes, ZooKeeperServer, wait_until};

use super::support::{
    Answers as _, add_key, document, gate_beside, lone_node, service, weir, with_file,
};

/// Waits until `weir status` has this exit code and this text. Returns its first line.
#[track_caller]
fn status_says(node: &Node, code: i32, text: &str) -> String {
    let mut first = String::new();
    wait_until(&format!("the status is {code} and says: {text}"), || {
        let output = node.weir(&["status"]).output().unwrap();
        let printed = String::from_utf8_lossy(&output.stdout);
        printed
            .lines()
            .next()
            .unwrap_or_default()
            .clone_into(&mut first);
        output.status.code() == Some(code) && printed.contains(text)
    });
    first
}

#[test]
fn the_status_says_why_a_member_stays_and_what_its_absence_stops() {
    let zookeeper = ZooKeeperServer::start(Options::default()).unwrap();
    let [first, mut second, mut third] = Node::fleet(&zookeeper.connect_string());
    let fleet = |time| format!("version = 1\n[fleet]\nforget_after = \"{time}\"\n");
    with_file(&first, "apply -", &fleet("19s")).expect(1, &["at least 10 leases of 2s"]);
    with_file(&first, "apply -", &fleet("1h")).text();
    let elastic =
        document(service(), "1") + "[[limit]]\nname = \"all\"\nquota = \"900 requests/month\"\n";
    with_file(
        &first,
        "apply -",
        &format!("{elastic}promise = \"strict\"\n"),
    )
    .text();
    let mut gate = gate_beside(&third);
    gate.answers("/open", "", "200 1");
    weir(&third, "lock reboot --keep -- true").text();
    let znodes = Znodes::connect(&zookeeper.connect_string());
    wait_until("all members have a membership lease", || {
        znodes.children("/roster").iter().all(|member| {
            let record = znodes
                .read(&format!("/roster/{member}"))
                .unwrap_or_default();
            String::from_utf8_lossy(&record).contains("membership_lease")
        })
    });

    third.kill();
    gate.process.kill();
    status_says(
        &first,
        1,
        "node-3 is not forgotten, since it keeps the slot of a lock",
    );
    weir(&first, "unlock reboot node-3").text();
    let stays = "node-3 is not forgotten, since it has the last copy of some counters";
    let line = status_says(&first, 1, stays);
    assert!(
        line.starts_with("PROBLEM") && line.contains("the gate of node-3"),
        "{line}"
    );
    with_file(&first, "apply - --confirm-within 10min", &elastic).text();
    status_says(&first, 1, stays);
    weir(&first, "confirm --document requests").text();
    let line = status_says(&first, 1, "node-3 will be forgotten in");
    assert!(line.contains("hears nothing from node-3"), "{line}");

    second.kill();
    let line = status_says(&first, 1, "2 of 3 voters do not run");
    assert!(
        line.contains("no leader") && line.contains("weir remove"),
        "{line}"
    );
    weir(&first, "status --json").expect(1, &["\"problems\"", "no leader"]);
    weir(&first, "status").expect(1, &["leader       none"]);
    weir(&first, "nodes").expect(0, &["no member leads"]);
}

#[test]
fn the_only_running_member_is_not_removed() {
    let zookeeper = ZooKeeperServer::start(Options::default()).unwrap();
    let mut nodes: [Node; 2] = Node::fleet(&zookeeper.connect_string());
    let voter = usize::from(weir(&nodes[0], "voters").text().contains("node-2"));
    nodes[1 - voter].kill();
    status_says(&nodes[voter], 1, "gone");
    weir(&nodes[voter], &format!("remove node-{}", voter + 1))
        .fails_with("the only member that runs");
}

#[test]
fn the_status_names_what_a_fleet_lacks_that_has_begun_anew() {
    let mut zookeeper = ZooKeeperServer::start(Options::default()).unwrap();
    let mut node = lone_node(&zookeeper, "");
    with_file(&node, "apply -", &document(service(), "1")).text();
    let key = add_key(&node, "acme");
    let gate = gate_beside(&node);
    gate.answers("/closed", &key, "200 acme");
    let backup = weir(&node, "backup -").text();

    node.kill();
    fs::remove_dir_all(node.path("state")).unwrap();
    fs::create_dir(node.path("state")).unwrap();
    fs::write(node.path("state/fence"), "12").unwrap();
    zookeeper.restart_empty().unwrap();
    node.restart();
    gate.answers("/closed", &key, "401");
    status_says(&node, 1, "the fleet has no requests file");
    assert!(node.log().contains("may be cut short"));
    with_file(&node, "restore -", &backup).text();
    gate.answers("/closed", &key, "200 acme");
    status_says(&node, 0, "revision 1 of the requests file");
}

#[test]
fn a_command_right_after_the_removal_of_the_leader_reaches_the_next_one() {
    let zookeeper = ZooKeeperServer::start(Options::default()).unwrap();
    let nodes: [Node; 3] = Node::fleet(&zookeeper.connect_string());
    let status = weir(&nodes[0], "status --json").json();
    let leader = status["leader"]["name"].as_str().unwrap();
    let other = &nodes[usize::from(leader == "node-1")];
    weir(other, &format!("remove {leader}")).text();
    with_file(other, "apply -", "version = 1\n[fleet]\nmax_members = 9\n").text();
}
