//! The commands with ZooKeeper and a node.

use std::{
    fs::{self, File},
    process::Stdio,
};

use serde_json::json;
use weir_model::ban::MAX_DURATION;
use weir_testkit::{Node, Options, Process, ZooKeeperServer, wait_until};

use crate::requests::support::{lone_node, weir, with_file};

/// Returns a line of `crowdsec-custom-bouncer`.
pub(super) fn decision(action: &str, value: &str, duration: &str) -> String {
    let decision = json!({"action": action, "value": value, "duration": duration, "scope": "Ip",
        "type": "ban", "scenario": "ssh-bf", "id": 7});
    decision.to_string()
}

/// Returns the prefix and the origin of each ban.
fn listed(node: &Node) -> Vec<String> {
    let bans = weir(node, "bans --json").json()["bans"].take();
    let text = |value: &serde_json::Value| value.as_str().unwrap().to_owned();
    let bans = bans.as_array().unwrap().iter();
    bans.map(|ban| text(&ban["prefix"]) + " " + &text(&ban["origin"]))
        .collect()
}

/// Protects 203.0.113.0/24, and waits until the node refuses to ban it.
fn protect(node: &Node) {
    let limits = "version = 1\n[bans]\nexcept = [\"203.0.113.0/24\"]\n";
    wait_until("the file is applied", || {
        with_file(node, "apply -", limits).code == Some(0)
    });
    wait_until("the node knows the exception", || {
        let ran = with_file(node, "ban --for 1h --file -", "203.0.113.7\nbad\n");
        ran.errors.contains("must not be banned")
    });
}

#[test]
fn bans_are_stored_listed_and_lifted() {
    let zookeeper = ZooKeeperServer::start(Options::default()).unwrap();
    let node = lone_node(&zookeeper, "");
    assert_eq!(weir(&node, "bans").text(), "no bans\n");
    origins_lift_only_their_own_bans(&node);
    protect(&node);
    a_list_with_problems_stores_nothing(&node);
    lists_are_read_as_they_are_saved(&node);
    let banned = weir(&node, "ban 192.0.2.1 --for 1h --json").json();
    assert_eq!(banned["old_members"], json!([]));
}

fn origins_lift_only_their_own_bans(node: &Node) {
    let banned = weir(
        node,
        "ban ::ffff:198.51.100.7 2001:db8::7 --for 1h --reason scanner",
    );
    assert_eq!(
        banned.text(),
        "banned 198.51.100.7/32, 2001:db8::/64 for 60 min, with the origin node-1\n"
    );
    let permanent = weir(
        node,
        "ban 198.51.100.7 198.51.0.0/16 --for -1s --origin edge/sshd --json",
    );
    assert_eq!(
        permanent.json()["duration_ms"],
        MAX_DURATION.as_millis() as u64
    );
    weir(node, "bans").expect(
        0,
        &[
            "PREFIX",
            "59 min  node-1     scanner",
            "364 days  edge/sshd  -",
        ],
    );
    weir(node, "explain 198.51.100.7")
        .expect(0, &["is banned at node-1 for another 364 days", "scanner"]);

    weir(node, "unban 198.51.100.7 --origin edge/sshd").expect(
        0,
        &[
            "lifted: 198.51.100.7/32 by edge/sshd",
            "still banned: 198.51.100.7/32 by node-1",
            "still banned: 198.51.0.0/16",
        ],
    );
    weir(node, "unban 198.51.100.8")
        .expect(0, &["has no ban of its own", "still banned: 198.51.0.0/16"]);
    let lifted = weir(node, "unban 198.51.100.7 198.51.0.0/16 2001:db8::9 --json").json();
    assert_eq!(lifted["removed"].as_array().unwrap().len(), 3, "{lifted}");
    assert_eq!(listed(node), [""; 0]);
}

fn a_list_with_problems_stores_nothing(node: &Node) {
    let protected = "must not be banned: it overlaps 203.0.113.0/24";
    weir(node, "ban 192.0.2.1 203.0.0.0/16 --for 1h").fails_with(protected);
    let list = format!(
        "192.0.2.1\n203.0.113.7\n# note\n10.0.0.0/8\n203.0.113.7\n{}",
        "192.0.2.300\n".repeat(150)
    );
    let ran = with_file(node, "ban --for 1h --file - --json", &list);
    ran.expect(
        1,
        &[
            &format!("-:5: error: 203.0.113.7/32 {protected}"),
            "-:4: error: 10.0.0.0/8 is too wide",
            "153 errors; nothing was changed",
        ],
    );
    let outcome: serde_json::Value = serde_json::from_str(&ran.output).unwrap();
    let problems = outcome["problems"].as_array().unwrap().iter();
    let lines: Vec<u64> = problems
        .map(|problem| problem["line"].as_u64().unwrap())
        .collect();
    assert_eq!(lines, Vec::from_iter([2].into_iter().chain(4..=155)));
    assert_eq!(listed(node), [""; 0]);
}

fn lists_are_read_as_they_are_saved(node: &Node) {
    let text = "\u{feff}# seen today\r\n192.0.2.1\t17\r\n\r\n192.0.2.0/28 ; SBL1\r\n192.0.2.1\r\n";
    let path = node.path("list");
    for bytes in [
        text.into(),
        Vec::from_iter(text.encode_utf16().flat_map(u16::to_le_bytes)),
    ] {
        fs::write(&path, bytes).unwrap();
        let file = format!("--file {} --json", path.display());
        assert_eq!(
            weir(node, &format!("ban --for 1day {file}")).json()["stored"],
            2
        );
        assert_eq!(listed(node), ["192.0.2.0/28 node-1", "192.0.2.1/32 node-1"]);
        weir(node, &format!("unban {file}")).text();
        assert_eq!(listed(node), [""; 0]);
    }
}

#[test]
fn decisions_of_crowdsec_are_stored_once_the_node_is_back() {
    let zookeeper = ZooKeeperServer::start(Options::default()).unwrap();
    let mut node = lone_node(&zookeeper, "");
    protect(&node);
    weir(&node, "ban 192.0.2.1 --for 1h --origin operator").text();
    let lines = [
        decision("del", "192.0.2.1", "-1s"),
        "{".to_owned(),
        "x".repeat(100_000),
        String::new(),
        decision("add", "203.0.113.7", "1h"),
        decision("add", "192.0.2.2", "3h59m59.7s"),
    ];
    let ran = with_file(&node, "ban --crowdsec --json", &lines.join("\r\n"));
    ran.expect(
        0,
        &[
            "line 2: it is no decision",
            "line 3: it has more than",
            "203.0.113.7/32 must not",
        ],
    );
    assert_eq!(
        ran.json(),
        json!({"ok": true, "stored": 1, "removed": 0, "skipped": 3})
    );
    assert_eq!(
        listed(&node),
        ["192.0.2.1/32 operator", "192.0.2.2/32 node-1"]
    );

    node.kill();
    let directory = tempfile::tempdir().unwrap();
    let log = directory.path().join("log");
    let mut command = node.weir(&["ban", "--crowdsec"]);
    command.stderr(Stdio::from(File::create(&log).unwrap()));
    let mut bouncer = Process::spawn_piped(&mut command);
    bouncer.send(&decision("add", "192.0.2.3", "1h"));
    let logs = |text| wait_until(text, || fs::read_to_string(&log).unwrap().contains(text));
    logs("will try again");
    bouncer.send(&decision("del", "192.0.2.2", "-1s"));
    node.restart();
    logs("stored the decisions that were waiting");
    wait_until("both decisions are stored", || {
        listed(&node) == ["192.0.2.1/32 operator", "192.0.2.3/32 node-1"]
    });
}

#[test]
fn explain_says_that_replies_pass_a_ban() {
    let zookeeper = ZooKeeperServer::start(Options::default()).unwrap();
    let node = &lone_node(&zookeeper, "");
    weir(node, "ban 198.51.100.7 --for 1h").expect(0, &["banned"]);
    let explain = || weir(node, "explain 198.51.100.7").text();
    assert!(!explain().contains("replies"));
    let limits = "version = 1\n[bans]\nreplies = \"pass\"\n";
    wait_until("the file is applied", || {
        with_file(node, "apply -", limits).code == Some(0)
    });
    wait_until("the node explains the exception", || {
        explain().contains("its replies on connections that node-1 has opened go on")
    });
}
