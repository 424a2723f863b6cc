//! One secret closes a fleet's port and znodes, and the fleet is closed or changes its secret host by host.

use std::{fs, os::unix::fs::PermissionsExt as _, process::Command};

use serde_json::Value;
use weir_testkit::{
    Node, Options, Ran, SECRET, Znodes, ZooKeeperServer, login, program, wait_until,
};

const NEXT_SECRET: &str = "the secret after a change, in tests";
const REQUESTS: &str =
    "version = 2\n[[route]]\nname = 'staff'\npath = '/'\nrespond = { status = 200 }\n";
const LOCK: &str = "/named-locks";

fn zookeeper() -> (ZooKeeperServer, String) {
    let server = ZooKeeperServer::start(Options::default()).unwrap();
    let servers = server.connect_string();
    (server, servers)
}

fn prepare(servers: &str, name: &str) -> Node {
    Node::prepare(servers, name, "[timing]\ntick = '50ms'\nlease = '500ms'\n")
}

fn weir(node: &Node, arguments: &[&str]) -> Ran {
    Ran::of(node.weir(arguments).current_dir(node.path("")))
}

fn status(node: &Node) -> Value {
    let printed = weir(node, &["status", "--json"]).output;
    printed.parse().unwrap_or_default()
}

fn edit(node: &Node, old: &str, new: &str) {
    let text = fs::read_to_string(node.path("node.toml")).unwrap();
    assert!(text.contains(old), "{text}");
    fs::write(node.path("node.toml"), text.replacen(old, new, 1)).unwrap();
}

fn set_secret(node: &Node, lines: &[&str]) {
    fs::write(node.path("fleet.secret"), lines.join("\n")).unwrap();
}

/// Changes and restarts one host after the other, and waits until the next round is safe.
fn round(nodes: &mut [Node], change: impl Fn(&Node)) {
    for node in &mut *nodes {
        node.stop();
        change(node);
        node.restart();
        node.wait_until_ready();
    }
    wait_until("the next round is safe", || {
        let is_settled = |node| status(node)["security"]["is_settled"] == true;
        nodes.iter().all(is_settled)
    });
}

/// Stores a requests file and takes a lock.
fn fill(node: &Node) {
    fs::write(node.path("edge.toml"), REQUESTS).unwrap();
    weir(node, &["apply", "edge.toml"]).text();
    weir(node, &["lock", "report", "--", "true"]).text();
}

/// Returns the znodes of which a client with this login can read or change the data.
fn reachable(servers: &str, owner: &Znodes, login: Option<&str>) -> [Vec<String>; 2] {
    let client = Znodes::as_client(servers, "/weir/test", login);
    let all = owner.tree("/");
    assert!(all.len() > 15, "{all:?}");
    [Znodes::may_read, Znodes::may_write]
        .map(|may| Vec::from_iter(all.iter().filter(|path| may(&client, path)).cloned()))
}

fn is_locked_out(servers: &str, owner: &Znodes, login: Option<&str>) -> bool {
    let [readable, writable] = reachable(servers, owner, login);
    let is_of_lock = |path: &String| path.contains("lock") || path == "/fence-base";
    writable.is_empty()
        && readable
            .iter()
            .all(|path| is_of_lock(path) && !path.starts_with("/locks"))
}

#[test]
fn no_node_starts_without_protection() {
    let node = prepare("127.0.0.1:1", "edge-1");
    let run = |arguments: &[&str], insecure: &str| {
        let mut command = Command::new(program("weir-node"));
        command.arg("--config").arg(node.path("node.toml"));
        Ran::of(command.args(arguments).env("WEIR_INSECURE", insecure))
    };
    run(&["--check"], "").expect(0, &["no errors"]);
    for (content, reason) in [("\n", "empty"), ("hunter2", "7 characters")] {
        set_secret(&node, &[content]);
        let refused = run(&["--check"], "true");
        refused.expect(2, &["fleet.secret", reason]);
        assert!(!refused.printed().contains("hunter2"));
    }
    fs::remove_file(node.path("fleet.secret")).unwrap();
    run(&[], "true").expect(1, &["fleet.secret", "weir secret new"]);
    edit(&node, "secret_file", "# secret_file");
    run(&["--check"], "false").expect(2, &["weir secret new", "WEIR_INSECURE=true"]);
    run(&[], "").expect(1, &["weir secret new"]);
    assert!(!node.path("state").exists());
    run(&["--check"], "maybe").expect(2, &["true or false"]);
    run(&["--check"], "true").expect(0, &[]);
    run(&["--identity"], "").expect(0, &[]);
}

#[test]
fn a_new_secret_closes_a_new_fleet() {
    let (_server, servers) = zookeeper();
    let mut node = prepare(&servers, "edge-1");
    weir(&node, &["secret", "new", "fleet.secret"]).fails_with("is not replaced");
    fs::remove_file(node.path("fleet.secret")).unwrap();
    for file in ["fleet.secret", "other/fleet.secret"] {
        assert_eq!(
            weir(&node, &["secret", "new", file, "--json"]).json()["file"],
            file
        );
        let mode = fs::metadata(node.path(file)).unwrap().permissions().mode();
        assert_eq!(mode & 0o777, 0o600);
    }
    let secret = fs::read_to_string(node.path("fleet.secret")).unwrap();
    let secret = secret.trim();
    node.restart();
    node.wait_until_ready();
    fill(&node);

    let owner = Znodes::as_client(&servers, "/weir/test", Some(&login(secret, "test")));
    for stranger in [
        None,
        Some(login(secret, "other")),
        Some(login(SECRET, "test")),
    ] {
        assert!(is_locked_out(&servers, &owner, stranger.as_deref()));
    }
    let remote = |scheme: &str, words: &str| {
        let line = format!("--address {scheme}://{} {words}", node.grpc);
        weir(&node, &Vec::from_iter(line.split(' ')))
    };
    remote("http", "key list").fails_with("https://");
    remote("https", "key list").fails_with("--secret-file");
    let missing = remote("https", "key list --secret-file missing.secret");
    assert_eq!(missing.errors.matches("missing.secret").count(), 1);
    remote("https", "key list --secret-file other/fleet.secret").fails_with("secret differs");
    remote("https", "ban 192.0.2.1 --for 1h --secret-file fleet.secret").text();
    let status = remote("https", "status --json --secret-file fleet.secret").json();
    assert_eq!(status["security"]["is_closed"], true);
    assert!(!status["warnings"].to_string().contains("secret"));

    let stored = owner
        .tree("/")
        .into_iter()
        .filter_map(|path| owner.read(&path));
    let shown = [
        String::from_utf8_lossy(&stored.flatten().collect::<Vec<u8>>()).into_owned(),
        weir(&node, &["backup", "-"]).text(),
        node.page("/metrics").unwrap(),
        node.log(),
    ];
    let password = &login(secret, "test")["weir-secret:".len()..];
    assert!(
        shown
            .iter()
            .all(|text| !text.contains(secret) && !text.contains(password))
    );
}

#[test]
fn an_open_fleet_is_closed_and_changes_its_secret_host_by_host() {
    let (_server, servers) = zookeeper();
    let mut nodes = ["edge-1", "edge-2"].map(|name| prepare(&servers, name));
    for node in &mut nodes {
        edit(node, "secret_file", "insecure = true\n# secret_file");
        node.restart();
        node.wait_until_ready();
    }
    fill(&nodes[1]);
    let warnings = status(&nodes[0])["warnings"].to_string();
    assert!(
        warnings.contains("insecure") && warnings.contains("weir secret new"),
        "{warnings}"
    );
    let mut hasty = prepare(&servers, "edge-3");
    hasty.restart();
    wait_until("a host that skips the first round stays outside", || {
        hasty.log().contains("without a secret on edge-")
    });
    hasty.kill();

    let owner = Znodes::connect(&servers);
    round(&mut nodes, |node| {
        edit(node, "# secret_file", "secret_file")
    });
    wait_until("the status says so, and passes", || {
        let ran = weir(&nodes[1], &["status"]);
        ran.code == Some(0) && ran.output.contains("next round is safe")
    });
    assert_eq!(reachable(&servers, &owner, None)[1], owner.tree("/"));
    set_secret(&hasty, &[NEXT_SECRET]);
    hasty.restart();
    wait_until(
        "another secret is refused although the znodes are open",
        || hasty.log().contains("secret differs from that of edge-"),
    );
    hasty.kill();

    round(&mut nodes, |node| edit(node, "insecure = true\n", ""));
    assert!(is_locked_out(&servers, &owner, None));
    assert!(Znodes::as_client(&servers, "/", None).may_write("/weir"));
    assert!(Znodes::as_client(&servers, "/weir/test", None).may_read(LOCK));

    for lines in [
        &[SECRET, NEXT_SECRET][..],
        &[NEXT_SECRET, SECRET],
        &[NEXT_SECRET],
    ] {
        round(&mut nodes, |node| set_secret(node, lines));
    }
    let owner = Znodes::as_client(&servers, "/weir/test", Some(&login(NEXT_SECRET, "test")));
    wait_until("the old password opens nothing", || {
        is_locked_out(&servers, &owner, Some(&login(SECRET, "test")))
    });
    weir(&nodes[1], &["history", "--document", "requests"]).expect(0, &[]);

    let before = owner.tree("/");
    set_secret(&hasty, &[SECRET]);
    hasty.restart();
    wait_until("a host with the old secret is told the cause", || {
        status(&hasty)["zookeeper"]["obstacle"]
            .as_str()
            .is_some_and(|said| said.contains("secret differs") && said.contains("second line"))
    });
    assert!(owner.tree("/").iter().all(|path| before.contains(path)));
    assert!(
        !before
            .iter()
            .any(|path| path.contains(&hasty.id.to_string()))
    );
}

#[test]
fn open_znodes_fail_the_status_until_the_next_leader_has_closed_them() {
    let (_server, servers) = zookeeper();
    let mut nodes = ["edge-1", "edge-2"].map(|name| prepare(&servers, name));
    for node in &mut nodes {
        node.restart();
        node.wait_until_ready();
    }
    fill(&nodes[0]);
    let owner = Znodes::connect(&servers);
    // A correction that is still under way may close the znodes again.
    wait_until("the status names the open znodes", || {
        owner.tree("/").iter().for_each(|path| owner.open(path));
        let ran = weir(&nodes[1], &["status"]);
        ran.code == Some(1) && ran.output.contains("open to clients without the secret")
    });
    round(&mut nodes[..1], |_| ());
    assert!(is_locked_out(&servers, &owner, None));

    // Without a leader, no correction comes between these steps.
    nodes.iter_mut().for_each(Node::stop);
    let taken = "/named-locks/taken";
    owner.create_open(&[(taken, "")]);
    let stranger = Znodes::as_client(&servers, "/weir/test", Some("stranger:password"));
    stranger.keep_readable(taken);
    nodes.iter_mut().for_each(Node::restart);
    nodes[1].wait_until_ready();
    wait_until("the status names the stranger's znode", || {
        let ran = weir(&nodes[1], &["status"]);
        ran.code == Some(1)
            && ran
                .output
                .contains("the znode /weir/test/named-locks/taken is open")
    });
}

#[test]
fn a_correction_that_is_cut_off_goes_on_in_the_next_term() {
    let (_server, servers) = zookeeper();
    let mut node = prepare(&servers, "edge-1");
    node.restart();
    node.wait_until_ready();
    node.stop();
    let owner = Znodes::connect(&servers);
    let stranger = Znodes::as_client(&servers, "/weir/test", None);
    let mut attempts = 0..;
    wait_until("the leader is killed in the middle of a correction", || {
        // A correction takes a round trip for each level.
        let mut deepest = format!("/open-{}", attempts.next().unwrap());
        let mut chain = vec![(deepest.clone(), "")];
        for _ in 0..200 {
            deepest += "/a";
            chain.push((deepest.clone(), ""));
        }
        owner.create_open(&chain);
        node.restart();
        wait_until("the correction has begun", || {
            !stranger.may_write(&chain[0].0)
        });
        node.kill();
        stranger.may_write(&deepest)
    });
    node.restart();
    wait_until("the next term has closed all znodes", || {
        status(&node)["security"]["is_closed"] == true
    });
    assert!(is_locked_out(&servers, &owner, None));
}

#[test]
fn a_snapshot_from_before_a_change_opens_with_the_old_secret_as_second_line() {
    let (mut server, servers) = zookeeper();
    let mut nodes = [prepare(&servers, "edge-1")];
    nodes[0].restart();
    nodes[0].wait_until_ready();
    fill(&nodes[0]);
    let snapshot = server.copy_data().unwrap();
    let change = |nodes: &mut [Node]| {
        round(nodes, |node| set_secret(node, &[NEXT_SECRET, SECRET]));
        round(nodes, |node| set_secret(node, &[NEXT_SECRET]));
    };
    change(&mut nodes);

    server.restart_from(&snapshot).unwrap();
    wait_until("the running host names the remedy", || {
        let obstacle = &status(&nodes[0])["zookeeper"]["obstacle"];
        obstacle.to_string().contains("second line")
    });
    change(&mut nodes);
    weir(&nodes[0], &["history", "--document", "requests"]).text();
    let owner = Znodes::as_client(&servers, "/weir/test", Some(&login(NEXT_SECRET, "test")));
    assert!(is_locked_out(
        &servers,
        &owner,
        Some(&login(SECRET, "test"))
    ));
}

#[test]
fn a_closed_fleet_changes_to_a_password_of_its_own_and_then_to_another() {
    let (_server, servers) = zookeeper();
    let mut nodes = ["edge-1", "edge-2"].map(|name| prepare(&servers, name));
    for node in &mut nodes {
        node.restart();
        node.wait_until_ready();
    }
    fill(&nodes[0]);
    round(&mut nodes, |node| {
        let file = node.path("password");
        fs::write(&file, "first").unwrap();
        let auth = format!("[zookeeper]\nauth = {{ user = 'ops', password_file = {file:?} }}\n");
        edit(node, "[zookeeper]\n", &auth);
    });
    let first = Znodes::as_client(&servers, "/weir/test", Some("ops:first"));
    assert!(first.tree("/").iter().all(|path| first.may_write(path)));
    weir(&nodes[1], &["lock", "report", "--", "true"]).text();

    for node in &nodes {
        fs::write(node.path("password"), "second").unwrap();
    }
    let second = Znodes::as_client(&servers, "/weir/test", Some("ops:second"));
    wait_until("the ACLs follow the password file", || second.may_read("/"));
    round(&mut nodes, |_| ());
    wait_until("only the new password is left", || {
        [login(SECRET, "test"), "ops:first".to_owned()]
            .iter()
            .all(|old| is_locked_out(&servers, &second, Some(old)))
    });
}

#[test]
fn a_refused_host_founds_no_fleet_when_the_znodes_are_lost() {
    let (_server, servers) = zookeeper();
    let [mut member, mut refused] = ["edge-1", "edge-2"].map(|name| prepare(&servers, name));
    member.restart();
    member.wait_until_ready();
    member.stop();
    set_secret(&refused, &[NEXT_SECRET]);
    refused.restart();
    wait_until("the host is refused", || {
        refused.log().contains("secret differs")
    });
    let parent = Znodes::below(&servers, "/weir");
    parent.delete(&["/test"]);
    wait_until("the host has seen the empty ZooKeeper", || {
        refused.log().contains("no member runs")
    });
    assert_eq!(parent.read("/test"), None);
    member.restart();
    member.wait_until_ready();
}
