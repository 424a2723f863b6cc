//! Guarantee 9 with real daemons: hosts that are silent, or whose log or disk fails. Also the bounds of what they store.

use std::{
    fs::{self, File},
    io::{Read as _, Write as _},
    os::unix::fs::OpenOptionsExt as _,
};

use nix::{sys::stat::Mode, unistd::mkfifo};
use weir_testkit::{Node, Options, Ran, Znodes, ZooKeeperServer, wait_until};

use crate::registry::support::apply;

/// Waits until `weir status` exits with a code, and prints a text.
#[track_caller]
fn wait_for_status(node: &Node, code: i32, text: &str) {
    wait_until(
        &format!("the status has the code {code} and {text:?}"),
        || {
            let status = Ran::of(&mut node.weir(&["status"]));
            status.code == Some(code) && status.output.contains(text)
        },
    );
}

fn limits(rate: u32) -> String {
    format!(
        "version = 2\n[[limit]]\nname = 'dns'\nproto = 'udp'\nports = [53]\nrate = '{rate} packets/s'\n"
    )
}

#[test]
fn a_killed_host_is_a_problem_and_a_stopped_one_is_not() {
    let zookeeper = ZooKeeperServer::start(Options::default()).unwrap();
    let mut nodes = Node::fleet::<3>(&zookeeper.connect_string());

    nodes[2].kill();
    wait_for_status(&nodes[0], 1, "hears nothing from node-3");
    nodes[2].restart();
    wait_for_status(&nodes[0], 0, "node-3");

    nodes[2].stop();
    wait_until("the host has been silent for longer than a lease", || {
        let status = Ran::of(&mut nodes[0].weir(&["status", "--json"]));
        let member =
            serde_json::from_str::<serde_json::Value>(&status.output).unwrap()["members"][2].take();
        let is_long = member["last_report_ms"]
            .as_u64()
            .is_none_or(|ago| ago > 3_000);
        status.code == Some(0) && member["is_stopped"] == true && is_long
    });
}

#[test]
fn a_blocked_log_stops_nothing_and_is_named() {
    let zookeeper = ZooKeeperServer::start(Options::default()).unwrap();
    let mut nodes = Node::fleet::<1>(&zookeeper.connect_string());
    let [node] = &mut nodes;
    let log = node.path("log");
    fs::remove_file(&log).unwrap();
    mkfifo(&log, Mode::S_IRWXU).unwrap();
    let mut pipe = File::options()
        .read(true)
        .write(true)
        .custom_flags(libc::O_NONBLOCK)
        .open(&log)
        .unwrap();
    node.restart();
    // A failed test would wait for the end of the pipe.
    fs::remove_file(&log).unwrap();
    wait_for_status(node, 0, "node-1");

    while pipe.write(b"\n").is_ok() {}
    apply(&node.path(""), &limits(1_000));
    apply(&node.path(""), &limits(2_000));
    wait_for_status(node, 1, "the log of node-1 is blocked");

    let mut lines = Vec::new();
    wait_until("the lines that have waited arrive", || {
        let _empty = pipe.read_to_end(&mut lines);
        String::from_utf8_lossy(&lines).contains("policy in force version=2")
    });
    wait_for_status(node, 0, "node-1");
}

#[test]
fn a_leader_that_cannot_save_a_revision_accepts_the_next() {
    let zookeeper = ZooKeeperServer::start(Options::default()).unwrap();
    let nodes = Node::fleet::<3>(&zookeeper.connect_string());
    apply(&nodes[0].path(""), &limits(1_000));
    let leads = |node: &&Node| {
        let metrics = node.page("/metrics").unwrap_or_default();
        metrics.contains("\nweir_is_leader 1\n")
    };
    let node = nodes.iter().find(leads).expect("a leader");
    wait_for_status(node, 0, "revision 1");
    let next_state = node.path("state/node.json.next");
    wait_until("the state cannot be written", || {
        let _missing = fs::remove_file(&next_state);
        fs::create_dir(&next_state).is_ok()
    });

    let with_limits = |verb, rate| Ran::with_input(node.weir(&[verb, "-"]), &limits(rate));
    with_limits("apply", 2_000).expect(0, &["revision 2"]);
    wait_until("the failure is logged", || {
        node.log().contains("could not save the policy")
    });
    with_limits("diff", 2_000).expect(0, &["no limit changes", "revision 2 stays"]);
    with_limits("apply", 3_000).expect(0, &["2000 packets/s", "revision 3"]);

    fs::remove_dir(next_state).unwrap();
    wait_for_status(node, 0, "revision 3");
}

#[test]
fn zookeeper_keeps_a_bounded_number_of_versions_and_jobs() {
    let zookeeper = ZooKeeperServer::start(Options::default()).unwrap();
    let node = Node::start(
        &zookeeper.connect_string(),
        "node-1",
        "[locks]\nmax_once_names = 2\n[timing]\ntick = '20ms'\n",
    );
    node.wait_until_ready();
    let znodes = Znodes::connect(&zookeeper.connect_string());

    for job in ["first", "second", "third"] {
        Ran::of(&mut node.weir(&["lock", job, "--once", "today", "--", "true"])).text();
    }
    (1..=110).for_each(|version| apply(&node.path(""), &limits(1_000 + version)));

    let history = Ran::of(&mut node.weir(&["history", "--json"])).json();
    assert_eq!(history["versions"][0]["version"], 110, "{history}");
    assert_eq!(history["versions"].as_array().unwrap().len(), 100);
    assert!(
        znodes.children("/policy").len() <= 103,
        "{:?}",
        znodes.children("/policy")
    );
    wait_until("the oldest job is forgotten", || {
        let mut jobs = znodes.children("/done-jobs");
        jobs.sort();
        jobs == ["second", "third"]
    });
}
