//! Rule 23 and guarantee 10: hosts with the state of another fleet of the same name.

use std::fs;

use weir_testkit::{Node, Options, Ran, Znodes, ZooKeeperServer, wait_until};

use crate::registry::support::apply;

fn zookeeper() -> ZooKeeperServer {
    ZooKeeperServer::start(Options::default()).unwrap()
}

/// Gives a fleet a route, a key and a ban of its own, and waits until each host has saved them.
fn fill(nodes: &[Node], name: &str, banned: &str) {
    let requests = format!(
        "version = 2\n[[auth]]\nname = 'partners'\napi_keys = {{}}\n[[service]]\nname = 'site'\nendpoints = ['http://127.0.0.1:9']\n\
         [[route]]\nname = '{name}'\npath = '/'\nservice = 'site'\nauth = ['partners']\n"
    );
    apply(&nodes[0].path(""), &requests);
    Ran::of(&mut nodes[0].weir(&["key", "add", "partners", name])).text();
    Ran::of(&mut nodes[0].weir(&["ban", banned, "--for", "1h"])).text();
    for node in nodes {
        wait_until("the host has saved everything", || {
            let (requests, bans) = (saved(node, "requests.json"), saved(node, "bans.json"));
            requests.contains(&format!(r#""customer":"{name}""#))
                && bans.contains(banned)
                && saved(node, "node.json").contains("voters")
        });
    }
}

fn saved(node: &Node, name: &str) -> String {
    fs::read_to_string(node.path("state").join(name)).unwrap_or_default()
}

/// Returns the identity that a host has saved, once it has one.
fn identity(node: &Node) -> String {
    // A host that changes its fleet moves the file away, so a second reading may find none.
    let mut fleet = None;
    wait_until("the host has an identity", || {
        fleet = serde_json::from_str::<serde_json::Value>(&saved(node, "fleet.json")).ok();
        fleet.is_some()
    });
    fleet.unwrap()["id"].to_string()
}

/// Returns the keys and the bans of a node's fleet.
fn data(node: &Node) -> String {
    Ran::of(&mut node.weir(&["key", "list"])).printed()
        + &Ran::of(&mut node.weir(&["bans"])).printed()
}

fn wait_for_data(node: &Node, own: [&str; 2], foreign: [&str; 2]) {
    wait_until("the fleet has its own data alone", || {
        let data = data(node);
        own.iter().all(|part| data.contains(part))
            && !foreign.iter().any(|part| data.contains(part))
    });
}

/// Returns the saved requests of the fleets that a host has left.
fn set_aside(node: &Node) -> Vec<String> {
    let entries = fs::read_dir(node.path("state"))
        .unwrap()
        .map(|entry| entry.unwrap().path());
    entries
        .filter_map(|directory| fs::read_to_string(directory.join("requests.json")).ok())
        .collect()
}

const PRODUCTION: [&str; 2] = ["production", "198.51.100.7"];
const STAGING: [&str; 2] = ["staging", "203.0.113.9"];

#[test]
fn the_only_voter_of_another_fleet_sets_its_files_aside_and_joins() {
    let (own, other) = (zookeeper(), zookeeper());
    let production = Node::fleet::<1>(&own.connect_string());
    fill(&production, PRODUCTION[0], PRODUCTION[1]);
    let mut staging = Node::fleet::<1>(&other.connect_string());
    fill(&staging, STAGING[0], STAGING[1]);
    let ([member], [stranger]) = (&production, &mut staging);
    assert_ne!(identity(member), identity(stranger));

    stranger.move_to(&own.connect_string());

    wait_until("the host has the identity of its new fleet", || {
        identity(stranger) == identity(member)
    });
    stranger.wait_until_ready();
    wait_for_data(stranger, PRODUCTION, STAGING);
    wait_for_data(member, PRODUCTION, STAGING);
    assert!(matches!(&set_aside(stranger)[..], [requests] if requests.contains("staging")));
    assert!(stranger.log().contains("its files are set aside"));
    assert_eq!(set_aside(member), [""; 0]);
}

/// Empties ZooKeeper while three hosts are down, and lets a new host begin a fleet there before they return.
fn return_after_a_new_host(has_documents: bool) {
    let mut zookeeper = zookeeper();
    let mut nodes = Node::fleet::<3>(&zookeeper.connect_string());
    fill(&nodes, PRODUCTION[0], PRODUCTION[1]);
    let before = identity(&nodes[0]);
    for node in &mut nodes {
        wait_until("the host has saved three voters", || {
            let state: serde_json::Value = serde_json::from_str(&saved(node, "node.json")).unwrap();
            state["memory"]["term"]["voters"]
                .as_array()
                .is_some_and(|voters| voters.len() == 3)
        });
    }
    nodes.iter_mut().for_each(Node::kill);
    zookeeper.restart_empty().unwrap();
    let new = [Node::start(&zookeeper.connect_string(), "new", "")];
    new[0].wait_until_ready();
    assert_ne!(identity(&new[0]), before);
    if has_documents {
        fill(&new, STAGING[0], STAGING[1]);
    }

    nodes.iter_mut().for_each(Node::restart);

    for node in nodes.iter().chain(&new) {
        wait_until("the host has the old identity", || identity(node) == before);
        wait_for_data(node, PRODUCTION, STAGING);
        wait_until("the fleet has four members", || {
            let status = Ran::of(&mut node.weir(&["status", "--json"]));
            status.code == Some(0) && status.json()["members"].as_array().unwrap().len() == 4
        });
    }
    assert!(nodes.iter().all(|node| set_aside(node).is_empty()));
    assert_eq!(set_aside(&new[0]).len(), usize::from(has_documents));
}

#[test]
fn a_new_host_in_an_emptied_zookeeper_makes_no_strangers() {
    return_after_a_new_host(false);
}

#[test]
fn a_majority_of_the_voters_replaces_the_documents_of_that_host() {
    return_after_a_new_host(true);
}

#[test]
fn a_fleet_without_an_identity_gets_one_and_keeps_its_data() {
    let zookeeper = zookeeper();
    let mut nodes = Node::fleet::<2>(&zookeeper.connect_string());
    fill(&nodes, PRODUCTION[0], PRODUCTION[1]);
    for node in &mut nodes {
        identity(node);
        node.kill();
        fs::remove_file(node.path("state/fleet.json")).unwrap();
    }
    Znodes::connect(&zookeeper.connect_string()).delete(&["/identity"]);

    nodes.iter_mut().for_each(Node::restart);

    assert_eq!(identity(&nodes[0]), identity(&nodes[1]));
    wait_for_data(&nodes[1], PRODUCTION, STAGING);
    assert!(nodes.iter().all(|node| set_aside(node).is_empty()));
}

#[test]
fn a_restore_gives_a_new_fleet_the_identity_of_the_backup() {
    let (earlier, later) = (zookeeper(), zookeeper());
    let old = Node::fleet::<1>(&earlier.connect_string());
    fill(&old, PRODUCTION[0], PRODUCTION[1]);
    let backup = old[0].path("backup.json");
    Ran::of(old[0].weir(&["backup"]).arg(&backup)).text();
    let new = Node::fleet::<2>(&later.connect_string());
    Ran::of(&mut new[0].weir(&["ban", "192.0.2.1", "--for", "1h"])).text();

    Ran::of(new[0].weir(&["restore"]).arg(&backup)).text();

    for node in &new {
        wait_until("the host has the identity of the backup", || {
            identity(node) == identity(&old[0])
        });
        wait_for_data(node, PRODUCTION, STAGING);
        assert!(!node.log().contains("set aside"));
    }
}
