//! The data of nodes, when ZooKeeper loses it.

use std::{collections::BTreeMap, fs, thread};

use serde_json::{Value, json};
use tempfile::TempDir;
use weir_testkit::{Node, Options, Signal, Znodes, ZooKeeperServer, wait_until};

use super::{
    imports::numbered_keys,
    support::{add_key, customers, document, lone_node, service, weir, with_file},
};

/// Waits until a node has saved a text in its copy of the document and the keys, and not another.
pub(super) fn has_saved(node: &Node, present: &str, absent: &str) {
    wait_until(&format!("the node has saved {present}"), || {
        let saved = fs::read_to_string(node.path("state/requests.json")).unwrap_or_default();
        saved.contains(present) && !saved.contains(absent)
    });
}

#[test]
fn the_newest_copy_prevails_over_an_empty_store_and_over_a_lagging_host() {
    let zookeeper = ZooKeeperServer::start(Options::default()).unwrap();
    let servers = zookeeper.connect_string();
    let [mut current, mut lagging] = Node::fleet(&format!("{servers}/old"));
    let service = service();
    with_file(&current, "apply -", &document(service, "first")).text();
    add_key(&current, "kept");
    add_key(&current, "revoked");
    has_saved(&lagging, "revoked", "newer");
    lagging.kill();
    weir(&current, "key revoke partners revoked").text();
    add_key(&current, "added");
    with_file(&current, "apply -", &document(service, "newer")).text();
    has_saved(&current, "newer", "revoked");
    has_saved(&current, "added", "revoked");

    // The znodes below another path are empty, as if ZooKeeper had been replaced.
    let replacement = format!("{servers}/new");
    let znodes = Znodes::connect(&replacement);
    lagging.move_to(&replacement);
    wait_until("the lagging host has stored its copy", || {
        znodes.children("/api-keys").len() == 256 && znodes.read("/requests").is_some()
    });
    current.move_to(&replacement);
    has_saved(&lagging, "newer", "revoked");
    has_saved(&lagging, "added", "revoked");
    assert_eq!(customers(&lagging), ["added", "kept"]);

    // A host that returns does not undo what an operator has changed since.
    lagging.kill();
    weir(&current, "key revoke partners kept").text();
    lagging.restart();
    has_saved(&lagging, "added", "kept");
    assert_eq!(customers(&current), ["added"]);
}

#[test]
fn a_running_node_stores_lost_experiments_keys_and_confirmations_again() {
    let zookeeper = ZooKeeperServer::start(Options::default()).unwrap();
    let node = lone_node(&zookeeper, "");
    let znodes = Znodes::connect(&zookeeper.connect_string());
    let file = document(service(), "first");
    with_file(&node, "apply - --confirm-within 1h", &file).text();
    let on_trial = znodes.read("/requests").unwrap();
    weir(&node, "confirm --document requests").text();
    wait_until("the node has seen the confirmation", || {
        let history = weir(&node, "history --document requests --json").json();
        history["versions"][0]["confirm_within_ms"].is_null()
    });
    znodes.write("/requests", &on_trial);
    wait_until("the trial has ended again", || {
        !String::from_utf8(znodes.read("/requests").unwrap())
            .unwrap()
            .contains("trial")
    });

    let slower = file.replace("auth = []", "auth = []\ntimeout = \"9s\"");
    with_file(&node, "apply - --to 10%", &slower).text();
    add_key(&node, "acme");
    has_saved(&node, "acme", "other");
    let state = || weir(&node, "experiment --json").json()["experiments"][0]["state"].take();
    wait_until("the node has the experiment", || {
        node.page("/metrics")
            .is_some_and(|page| page.contains("experiment=\""))
    });
    znodes.delete(&["/requests", "/api-keys", "/experiments"]);
    add_key(&node, "other");
    assert_eq!(customers(&node), ["acme", "other"]);
    assert_eq!(state(), json!("running"));
}

/// Returns both files, as their option and a text with this number.
fn files(number: u32) -> [(&'static str, String); 2] {
    let limits =
        format!("version = 1\n[[limit]]\nname = \"all\"\nrate = \"{number}00 packets/s\"\n");
    let address = ([127, 0, 0, 1], 9).into();
    [
        ("packets", limits),
        ("requests", document(address, &number.to_string())),
    ]
}

/// Puts both files with the number 1 in force, and then those with 2 on trial.
fn begin_trials(node: &Node) {
    for (number, words) in [(1, "apply -"), (2, "apply - --confirm-within 1h")] {
        for (_, file) in files(number) {
            with_file(node, words, &file).text();
        }
    }
}

/// Checks that the files of [`begin_trials`] are still on trial, and that a rollback restores the earlier ones.
fn roll_trials_back(node: &Node) {
    for (option, file) in files(1) {
        wait_until(
            &format!("the trial of the {option} is stored again"),
            || {
                let history = weir(node, &format!("history --document {option} --json")).printed();
                let history: Value = serde_json::from_str(&history).unwrap_or_default();
                history["versions"][0]["confirm_within_ms"].as_u64() > Some(60_000)
            },
        );
        weir(node, &format!("rollback --document {option}")).text();
        assert_eq!(
            with_file(node, "diff - --json", &file).json()["changes"],
            json!([])
        );
    }
}

#[test]
fn a_rollback_skips_no_revision_that_zookeeper_has_lost() {
    let mut zookeeper = ZooKeeperServer::start(Options::default()).unwrap();
    let node = lone_node(&zookeeper, "");
    let apply = |number| files(number).map(|(_, file)| with_file(&node, "apply -", &file).text());
    apply(1);
    let older = zookeeper.copy_data().unwrap();
    apply(2);
    apply(3);
    zookeeper.restart_from(&older).unwrap();
    for (option, _) in files(3) {
        wait_until(&format!("the {option} are stored again"), || {
            let history = weir(&node, &format!("history --document {option} --json")).printed();
            let history: Value = serde_json::from_str(&history).unwrap_or_default();
            let latest = &history["versions"][0];
            latest["version"].as_u64() >= Some(3) && latest["in_force"] == true
        });
        weir(&node, &format!("rollback --document {option}")).fails_with("ZooKeeper has lost it");
        weir(&node, &format!("rollback --document {option} 1")).text();
    }
}

fn has_saved_ban(node: &Node, present: &str, absent: &str) {
    wait_until(&format!("the node has saved the ban of {present}"), || {
        let saved = fs::read_to_string(node.path("state/bans.json")).unwrap_or_default();
        saved.contains(present) && !saved.contains(absent)
    });
}

/// Returns the output of the commands that list bans, overrides and API keys, without times.
fn listed(node: &Node) -> [Vec<String>; 3] {
    let lists = [
        ("bans", "bans", "prefix"),
        ("customer list", "overrides", "customer"),
        ("key list", "keys", "customer"),
    ];
    lists.map(|(words, list, field)| {
        let printed = weir(node, &format!("{words} --json")).printed();
        let found: Value = serde_json::from_str(&printed).unwrap_or_default();
        let rows = found[list].as_array().into_iter().flatten();
        let mut names =
            Vec::from_iter(rows.filter_map(|row| Some(row[field].as_str()?.to_owned())));
        names.sort();
        names
    })
}

#[test]
fn an_older_copy_of_zookeeper_undoes_nothing_that_a_running_node_has() {
    let mut zookeeper = ZooKeeperServer::start(Options::default()).unwrap();
    let [first, second, mut away] = Node::fleet(&zookeeper.connect_string());
    let run = |all: &[&str]| {
        all.iter()
            .for_each(|words| drop(weir(&first, words).text()))
    };
    with_file(&first, "apply -", &document(service(), "0")).text();
    run(&[
        "ban 198.51.100.1 --for 1h",
        "key add partners left",
        "customer set partners/paid --suspend",
    ]);
    let older = zookeeper.copy_data().unwrap();

    run(&[
        "ban 198.51.100.2 --for 1h",
        "customer set partners/brief --suspend",
    ]);
    has_saved_ban(&away, "100.2", "none");
    has_saved(&away, "brief", "nothing");
    away.kill();
    run(&[
        "unban 198.51.100.1 198.51.100.2",
        "ban 198.51.100.3 --for 1h",
        "customer unset partners/paid --suspend",
        "customer unset partners/brief --suspend",
        "customer set partners/owing --suspend",
        "key revoke partners left",
        "key add partners joined",
        "drain node-2",
    ]);
    begin_trials(&first);
    let voters = weir(&first, "voters --json").json()["voters"].take();

    zookeeper.restart_from(&older).unwrap();
    wait_until("a change succeeds", || {
        weir(&second, "ban 198.51.100.4 --for 1h")
            .printed()
            .starts_with("banned")
    });
    away.restart();
    let expected = [
        &["198.51.100.3/32", "198.51.100.4/32"][..],
        &["partners/owing"],
        &["joined"],
    ];
    has_saved_ban(&away, "100.4", "100.2");
    for node in [&away, &first, &second] {
        wait_until("the node has the latest data", || listed(node) == expected);
    }
    roll_trials_back(&first);
    let znodes = Znodes::connect(&zookeeper.connect_string());
    assert!(znodes.read("/revoked-keys").is_some());
    assert_eq!(
        weir(&first, "voters --json").json()["voters"]
            .as_array()
            .map(Vec::len),
        voters.as_array().map(Vec::len)
    );
    let is_drained = |member: &&String| {
        let record = znodes
            .read(&format!("/roster/{member}"))
            .unwrap_or_default();
        String::from_utf8_lossy(&record).contains(r#""is_drained":true"#)
    };
    assert_eq!(
        znodes.children("/roster").iter().filter(is_drained).count(),
        1
    );
}

/// Brings ZooKeeper back from an older copy, while the `current` node cannot reconnect. It does so after `change`,
/// which runs when the `lagging` one has started.
fn change_before_the_return<T>(
    (zookeeper, older): (&mut ZooKeeperServer, &TempDir),
    [current, lagging]: [&mut Node; 2],
    change: impl FnOnce(&Node) -> T,
) -> T {
    current.signal(Signal::SIGSTOP);
    zookeeper.restart_from(older).unwrap();
    lagging.restart();
    wait_until("the lagging host is connected", || {
        weir(lagging, "key list").code == Some(0)
    });
    let result = change(lagging);
    current.signal(Signal::SIGCONT);
    result
}

#[test]
fn changes_of_keys_through_a_lagging_host_undo_no_lost_ones() {
    // The history names the keys of a small change. A large import has several transactions, and names none.
    for imported in [1, 2_000] {
        let mut zookeeper = ZooKeeperServer::start(Options::default()).unwrap();
        let [mut current, mut lagging] = Node::fleet(&zookeeper.connect_string());
        let mut away = Node::start(&zookeeper.connect_string(), "away", "");
        away.wait_until_ready();
        with_file(&current, "apply -", &document(service(), "0")).text();
        add_key(&current, "kept");
        add_key(&current, "leaked");
        add_key(&current, "left");
        let add_known = |node: &Node, customer: &str, key: &str| {
            let words = format!("key add partners {customer} --from-stdin");
            with_file(node, &words, &key.repeat(8)).text();
        };
        add_known(&current, "former", "replaced");
        add_known(&current, "paused", "revived");
        weir(&current, "key revoke partners paused").text();
        has_saved(&lagging, "former", "paused");
        lagging.kill();
        let older = zookeeper.copy_data().unwrap();

        add_key(&current, "brief");
        has_saved(&away, "brief", "nothing");
        away.kill();
        for customer in ["brief", "leaked", "former"] {
            weir(&current, &format!("key revoke partners {customer}")).text();
        }
        add_known(&current, "renamed", "replaced");
        add_key(&current, "joined");
        has_saved(&current, "joined", "leaked");

        let nodes = [&mut current, &mut lagging];
        change_before_the_return((&mut zookeeper, &older), nodes, |lagging| {
            add_key(lagging, "late");
            add_known(lagging, "resumed", "revived");
            weir(lagging, "key revoke partners left").text();
            let keys = numbered_keys(0..imported);
            with_file(lagging, "key import - --timeout 60s", &keys).text();
        });
        let mut expected = Vec::from_iter((0..imported).map(|number| format!("c{number}")));
        expected.extend(["joined", "kept", "late", "renamed", "resumed"].map(str::to_owned));
        expected.sort();
        has_saved(&current, "resumed", "nothing");
        let mut found = customers(&current);
        found.retain(|name| !name.starts_with('c'));
        found.sort();
        assert_eq!(found, expected[imported..]);
        away.restart();
        has_saved(&away, "resumed", "brief");
        for node in [&away, &lagging, &current] {
            wait_until("the node lists all keys", || listed(node)[2] == expected);
        }
    }
}

#[test]
fn a_change_of_experiments_through_a_lagging_host_undoes_no_lost_ones() {
    let mut zookeeper = ZooKeeperServer::start(Options::default()).unwrap();
    let mut current = lone_node(&zookeeper, "");
    let mut lagging = Node::start(&zookeeper.connect_string(), "lagging", "");
    lagging.wait_until_ready();
    let route = |name: &str, timeout_s: u8| {
        format!(
            "[[route]]\nname = '{name}'\npath = '/{name}'\nservice = 'echo'\nauth = []\ntimeout = '{timeout_s}s'\n"
        )
    };
    let base = document(service(), "0");
    let file = |slower: &str| {
        let routes =
            ["a", "b", "c", "d", "e"].map(|name| route(name, 5 + u8::from(name == slower)));
        base.clone() + &routes.concat()
    };
    let roll_out = |node: &Node, route: &str| {
        let started = with_file(node, "apply - --to 10% --json", &file(route)).json();
        started["name"].as_str().unwrap().to_owned()
    };
    let stop = |node: &Node, name: &str| weir(node, &format!("experiment stop {name}")).text();
    let states = |node: &Node| {
        let all = weir(node, "experiment --json").printed();
        let all: Value = serde_json::from_str(&all).unwrap_or_default();
        let all = all["experiments"].as_array().into_iter().flatten();
        let state = |one: &Value| {
            (
                one["name"].as_str().unwrap().to_owned(),
                one["state"] == "running",
            )
        };
        BTreeMap::from_iter(all.map(state))
    };
    with_file(&current, "apply -", &file("")).text();
    let [harmful, unwanted] = ["a", "b"].map(|route| roll_out(&current, route));
    lagging.kill();
    let older = zookeeper.copy_data().unwrap();
    stop(&current, &harmful);
    let lost = roll_out(&current, "c");
    wait_until("the node has the latest experiment", || {
        current
            .page("/metrics")
            .is_some_and(|page| page.contains(&lost))
    });

    let nodes = [&mut current, &mut lagging];
    let late = change_before_the_return((&mut zookeeper, &older), nodes, |lagging| {
        stop(lagging, &unwanted);
        assert_eq!(roll_out(lagging, "d"), lost);
        roll_out(lagging, "e")
    });
    let expected = BTreeMap::from([
        (harmful, false),
        (unwanted, false),
        (lost.clone(), true),
        (late, true),
    ]);
    wait_until("all changes are stored", || states(&lagging) == expected);
    // Of the two rollouts with one name, the first stays.
    assert_eq!(roll_out(&lagging, "c"), lost);
}

#[test]
fn parallel_changes_of_keys_all_succeed() {
    let zookeeper = ZooKeeperServer::start(Options::default()).unwrap();
    let nodes: [Node; 2] = Node::fleet(&zookeeper.connect_string());
    with_file(&nodes[0], "apply -", &document(service(), "0")).text();
    thread::scope(|scope| {
        for (number, node) in (0..40).zip(nodes.iter().cycle()) {
            // The last one waits for all others.
            let add = format!("key add partners c{number} --timeout 3m");
            scope.spawn(move || weir(node, &add).text());
        }
    });
    assert_eq!(customers(&nodes[1]).len(), 40);
    let is_quiet = |node: &Node| !node.log().contains("lost changes of API keys");
    assert!(nodes.iter().all(is_quiet));
}

#[test]
fn trials_return_from_the_disk() {
    let zookeeper = ZooKeeperServer::start(Options::default()).unwrap();
    let mut node = lone_node(&zookeeper, "/old");
    begin_trials(&node);
    has_saved(&node, "fallback_text", "nothing");
    node.stop();
    node.move_to(&format!("{}/new", zookeeper.connect_string()));
    roll_trials_back(&node);
}

#[test]
fn a_host_with_old_tables_undoes_no_restore() {
    let zookeeper = ZooKeeperServer::start(Options::default()).unwrap();
    let [current, mut away] = Node::fleet(&format!("{}/old", zookeeper.connect_string()));
    let run = |all: &[&str]| {
        all.iter()
            .for_each(|words| drop(weir(&current, words).text()))
    };
    with_file(&current, "apply -", &document(service(), "0")).text();
    run(&[
        "ban 198.51.100.1 --for 1h",
        "customer set partners/paid --suspend",
    ]);
    has_saved_ban(&away, "100.1", "none");
    has_saved(&away, "paid", "nothing");
    away.kill();
    run(&[
        "unban 198.51.100.1",
        "ban 198.51.100.2 --for 1h",
        "customer unset partners/paid --suspend",
    ]);
    let backup = weir(&current, "backup -").text();

    let restored = lone_node(&zookeeper, "/new");
    with_file(&restored, "restore -", &backup).text();
    away.move_to(&format!("{}/new", zookeeper.connect_string()));
    has_saved_ban(&away, "100.2", "100.1");
    has_saved(&away, "partners", "paid");
    assert_eq!(listed(&restored), [&["198.51.100.2/32"][..], &[], &[]]);
}

#[test]
fn a_failed_write_of_the_saved_keys_is_repeated() {
    let zookeeper = ZooKeeperServer::start(Options::default()).unwrap();
    let node = lone_node(&zookeeper, "");
    let file = node.path("state/requests.json");
    fs::create_dir(&file).unwrap();
    with_file(&node, "apply -", &document(service(), "1")).text();
    wait_until("the write has failed", || {
        node.log().contains("cannot save the requests document")
    });
    fs::remove_dir(&file).unwrap();
    wait_until("the file is written", || file.is_file());
}

#[test]
fn fences_of_locks_grow_across_a_loss_of_data() {
    let mut zookeeper = ZooKeeperServer::start(Options::default()).unwrap();
    let mut nodes: [Node; 2] = Node::fleet(&zookeeper.connect_string());
    let fence = |node: &Node| -> u64 {
        let printed = weir(node, "lock job -- printenv WEIR_LOCK_FENCE").text();
        printed.trim().parse().unwrap()
    };
    // The new server does not reach these transaction numbers during the test.
    let znodes = Znodes::connect(&zookeeper.connect_string());
    (0..300).for_each(|_| znodes.write("/locks", b""));
    let before = fence(&nodes[0]);
    wait_until("the fence is saved", || {
        let saved = fs::read_to_string(nodes[0].path("state/fence")).unwrap_or_default();
        saved.trim().parse().is_ok_and(|saved: u64| saved >= before)
    });

    nodes.iter_mut().for_each(Node::kill);
    zookeeper.restart_empty().unwrap();
    nodes.iter_mut().for_each(Node::restart);
    let znodes = Znodes::connect(&zookeeper.connect_string());
    wait_until("the fences are raised", || {
        znodes.read("/fence-base").is_some()
    });
    let after = [fence(&nodes[1]), fence(&nodes[0])];
    assert!(
        before < after[0] && after[0] < after[1],
        "{before} {after:?}"
    );
}
