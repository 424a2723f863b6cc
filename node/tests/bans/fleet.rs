//! Fleets without packet limits, which store bans and pass them to gates.

use std::{fs, net::Ipv4Addr, thread};

use weir_proto::admin::v1;
use weir_testkit::{Node, Options, Ran, ZooKeeperServer, wait_until};

use super::support::{Feed, Operator, names, request};
use crate::registry::support::{apply, kazoo};

const EXCEPT: &str = "version = 1\n[bans]\nexcept = [\"203.0.113.0/24\"]\n";

fn has_metric(node: &Node, line: &str) -> bool {
    let page = node.page("/metrics").unwrap_or_default();
    page.lines().any(|one| one == line)
}

#[test]
fn all_nodes_have_the_bans_of_thirty_writers() {
    let zookeeper = ZooKeeperServer::start(Options::default()).unwrap();
    let nodes = Node::fleet::<3>(&format!("{}/below/a/path", zookeeper.connect_string()));
    thread::scope(|scope| {
        for (writer, node) in (0..30).zip(nodes.iter().cycle()) {
            scope.spawn(move || {
                let own = (0..40).map(|number| Ipv4Addr::new(10, 0, writer, number));
                let reply = Operator::at(node).send(request(own));
                assert_eq!((reply.stored, reply.failure), (40, None));
            });
        }
    });
    for node in &nodes {
        let total = || Operator::at(node).list().map(|all| all.total);
        wait_until("the node has all bans", || total() == Some(1_200));
    }

    let [first, second, _] = nodes.each_ref().map(Operator::at);
    first.ban("198.51.100.0/24");
    first.ban("198.51.100.7");
    second.ban("::ffff:198.51.100.7");
    let reply = first.unban("198.51.100.7", Some("node-1"));
    assert_eq!(names(&reply.removed), ["198.51.100.7/32 node-1"]);
    let remaining = ["198.51.100.7/32 node-2", "198.51.100.0/24 node-1"];
    assert_eq!(names(&reply.remaining), remaining);
    assert_eq!(
        names(&first.unban("198.51.100.7", None).removed),
        remaining[..1]
    );

    let mut too_many = request(["2001:db8::"; 513]);
    for (number, ban) in too_many.bans.iter_mut().enumerate() {
        ban.origin = number.to_string();
    }
    let reply = first.send(too_many);
    assert_eq!(reply.stored + reply.without_room.len() as u64, 513);
    assert_eq!(reply.without_room.last(), Some(&512));
}

#[test]
fn gates_receive_only_bans_that_are_not_protected() {
    let zookeeper = ZooKeeperServer::start(Options::default()).unwrap();
    let [node] = Node::fleet(&zookeeper.connect_string());
    let operator = Operator::at(&node);
    let reply = operator.ban("203.0.113.7");
    assert!(reply.old_members.is_empty() && reply.open_management.is_empty());
    let mut feed = Feed::open(&node);
    assert_eq!(feed.next(), (256, vec!["203.0.113.7/32".to_owned()]));

    apply(&node.path(""), EXCEPT);
    assert_eq!(feed.next(), (1, Vec::new()));
    assert!(has_metric(&node, "weir_bans{state=\"ignored\"} 1"));
    let mixed = request(["198.51.100.7", "203.0.0.0/16"]);
    let refused = operator.send(mixed.clone());
    let protected = v1::ProtectedPrefix {
        position: 1,
        protected_by: "203.0.113.0/24 in `except` of `[bans]`".to_owned(),
    };
    assert_eq!((refused.stored, refused.protected), (0, vec![protected]));
    operator.send(v1::BanRequest {
        only_checks: true,
        ..request(["198.51.100.7"])
    });
    assert!(operator.lists(&["203.0.113.7/32 node-1"]));
    let skipping = v1::BanRequest {
        skips_protected: true,
        ..mixed
    };
    assert_eq!(operator.send(skipping).stored, 1);
    assert_eq!(feed.next(), (1, vec!["198.51.100.7/32".to_owned()]));
}

#[test]
fn a_new_host_enforces_bans_only_once_it_has_read_the_limits_file() {
    let zookeeper = ZooKeeperServer::start(Options::default()).unwrap();
    let servers = zookeeper.connect_string();
    let [first] = Node::fleet(&servers);
    Operator::at(&first).ban("203.0.113.7");
    Operator::at(&first).ban("198.51.100.7");
    apply(&first.path(""), EXCEPT);
    // Only the first host has read this version.
    kazoo(&servers).ask("put /weir/test/policy/v_0000000001 unreadable");

    let new = Node::start(&servers, "node-2", "");
    new.wait_until_ready();
    let mut feed = Feed::open(&new);
    assert_eq!(feed.next(), (256, Vec::new()));
    assert!(has_metric(&new, "weir_bans_current 0") && !new.path("state/bans.json").exists());
    apply(&first.path(""), &EXCEPT.replace("/24", "/25"));
    assert_eq!(feed.next(), (1, vec!["198.51.100.7/32".to_owned()]));
}

#[test]
fn a_ban_waits_only_for_connected_gates() {
    let zookeeper = ZooKeeperServer::start(Options::default()).unwrap();
    let [node] = Node::fleet(&zookeeper.connect_string());
    let operator = Operator::at(&node);
    let mut hanging = Feed::open_with(&node, false);
    hanging.next();
    let reply = operator.send(request(["198.51.100.8"]));
    let message = reply.failure.unwrap().message;
    assert_eq!(reply.stored, 1);
    assert!(
        message.contains("the gate of this host does not enforce it yet"),
        "{message}"
    );
    drop(hanging);
    operator.ban("198.51.100.9");
}

#[test]
fn bans_outlast_zookeeper_and_return_from_a_backup() {
    let mut zookeeper = ZooKeeperServer::start(Options::default()).unwrap();
    let [mut node] = Node::fleet(&zookeeper.connect_string());
    let operator = Operator::at(&node);
    let banned = ["198.51.100.7/32 node-1"];
    operator.ban("198.51.100.7");
    let backup = Ran::of(&mut node.weir(&["backup", "-"])).text();
    let restore = |node: &Node, options: &[&str]| {
        Ran::with_input(node.weir(&[&["restore", "-"], options].concat()), &backup)
    };
    operator.unban("198.51.100.7", None);
    restore(&node, &[]).expect(1, &["the removal of 1 ban", "198.51.100.7/32"]);
    restore(&node, &["--force"]).text();
    wait_until("the ban is saved again", || {
        let saved = fs::read_to_string(node.path("state/bans.json")).unwrap_or_default();
        operator.lists(&banned) && saved.contains("198.51.100.7")
    });

    zookeeper.kill();
    node.restart();
    wait_until("the node lists its copy", || operator.lists(&banned));
    assert!(operator.list().unwrap().is_stale && has_metric(&node, "weir_bans_current 0"));
    let reply = operator.send(request(["198.51.100.8", "198.51.100.9"]));
    let failure = reply.failure.unwrap();
    assert_eq!(
        (reply.stored, failure.unknown, failure.unchanged),
        (0, 0, 2)
    );

    node.kill();
    fs::remove_dir_all(node.path("state")).unwrap();
    zookeeper.restart_empty().unwrap();
    node.restart();
    node.wait_until_ready();
    wait_until("the new fleet has no bans", || operator.lists(&[]));
    restore(&node, &[]).expect(0, &["added 1 ban"]);
    wait_until("the ban is back", || operator.lists(&banned));
}
