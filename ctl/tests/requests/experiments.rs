//! The commands for experiments, in a fleet without traffic.

use serde_json::{Value, json};
use weir_testkit::{Node, Options, ZooKeeperServer, wait_until};

use super::support::{weir, weir_in, with_file};

const LOGIN: &str = include_str!("../../../lib/model/language/tests/fixtures/login.toml");
const REQUESTS: &str = "version = 1\n\
    [[service]]\nname = \"login\"\nendpoints = [\"http://127.0.0.1:1\"]\n\
    [[service]]\nname = \"login-v2\"\nendpoints = [\"http://127.0.0.1:2\"]\n\
    [[route]]\nname = \"login\"\npath = \"/\"\nservice = \"login\"\n";

fn limits(per_client: u32, all: u32) -> String {
    format!(
        "version = 1\n[[limit]]\nname = \"login-per-client\"\nper = {{ source_v4 = 24 }}\n\
         rate = \"{per_client} packets/min\"\n[[limit]]\nname = \"all\"\nrate = \"{all}k packets/s\"\n"
    )
}

fn shown(node: &Node, name: &str) -> Value {
    weir(node, &format!("experiment {name} --json")).json()
}

/// Waits until the policy in force has this number of limits of arms.
#[track_caller]
fn has_arms(node: &Node, expected: usize) {
    wait_until(&format!("{expected} limits of arms are in force"), || {
        let listed = weir(node, "limits").output;
        listed.contains("login-per-client") && listed.matches('@').count() == expected
    });
}

/// Returns the number of entries in which a file differs from the document in force.
fn differences(node: &Node, file: &str) -> usize {
    with_file(node, "diff - --json", file).json()["changes"]
        .as_array()
        .unwrap()
        .len()
}

#[test]
fn a_file_is_checked_without_a_fleet() {
    let directory = tempfile::tempdir().unwrap();
    let run = |words, text: &str| {
        std::fs::write(directory.path().join("a.toml"), text).unwrap();
        weir_in(directory.path(), words)
    };
    let valid = run("check a.toml", &format!("\u{feff}{LOGIN}")).text();
    assert!(
        valid.contains("arms now, twenty; 20 % of sources for 7 days"),
        "{valid}"
    );
    assert_eq!(
        run("check a.toml --json", LOGIN).json()["document"],
        "experiment"
    );
    let short = LOGIN.replace("7d", "5min");
    for words in ["check a.toml", "experiment start a.toml"] {
        run(words, &short).fails_with("a.toml:8:10: error: the length is \"5min\"");
    }
    for words in ["apply a.toml", "apply a.toml --to 10%"] {
        run(words, LOGIN).fails_with("`weir experiment start FILE` starts it");
    }
    run("experiment start a.toml", REQUESTS).fails_with("`weir apply FILE --to 10%`");
    for words in [
        "apply a.toml --to 0%",
        "apply a.toml --to 10",
        "apply a.toml --to 5% --length 9min",
        "apply a.toml --length 1d",
        "apply a.toml --to 5% --confirm-within 1min",
        "experiment a stop b",
    ] {
        assert_eq!(run(words, REQUESTS).code, Some(2), "{words}");
    }
}

#[test]
fn an_experiment_goes_from_its_file_to_the_policy() {
    let zookeeper = ZooKeeperServer::start(Options::default()).unwrap();
    let [one, two] = Node::fleet(&zookeeper.connect_string());
    with_file(&one, "experiment start -", LOGIN).fails_with("-:17:31: error: no packet limit");
    with_file(&one, "apply -", &limits(60, 100)).text();
    with_file(&one, "apply -", REQUESTS).text();
    with_file(&two, "experiment start - --dry-run", LOGIN).text();
    assert_eq!(
        weir(&one, "experiment --json").json(),
        json!({"experiments": []})
    );

    let started = with_file(&two, "experiment start -", LOGIN).text();
    assert!(
        started.starts_with("login-20: twenty against now, 20 % of sources, 7 days"),
        "{started}"
    );
    has_arms(&one, 1);
    let state = shown(&one, "login-20");
    assert_eq!(state["state"], "warming up");
    assert!(state["author"].as_str().unwrap().starts_with("ada"));
    assert!(!state.to_string().contains("seed"));
    weir(&one, "experiment login-2").fails_with("did you mean \"login-20\"?");
    let large = LOGIN.replace("login-20", "large").replace("20%", "90%");
    with_file(&one, "experiment start -", &large).fails_with("110% of all units");

    wait_until("the leader has looked at the arms", || {
        shown(&two, "login-20")["report"]["is_warm_up"] == true
    });
    let text = weir(&two, "experiment login-20").text();
    assert!(
        text.starts_with("login-20: wait.") && text.contains("Warming up, "),
        "{text}"
    );
    let envoy = LOGIN.replace("route ", "#").replace("errors", "retries");
    let envoy = envoy
        .replace("login-per-client", "'edge.user'")
        .replace("packets", "requests");
    with_file(&one, "experiment start -", &envoy)
        .fails_with("no limit of the rate limit service \"edge.user\"");

    // The changed limit counts by /24, so that is the unit.
    let slot = |node, address| {
        weir(node, &format!("experiment arm login-20 {address} --json")).json()["slot"].take()
    };
    assert_eq!(slot(&one, "192.0.2.1"), slot(&two, "192.0.2.200"));
    weir(&one, "experiment arm login-20 ada").fails_with("not an IPv4 or IPv6 address");

    // Other limits can change meanwhile, but not on trial.
    assert_eq!(differences(&one, &limits(60, 100)), 0);
    with_file(&one, "apply - --confirm-within 1h", &limits(60, 200))
        .fails_with("could not roll it back");
    with_file(&one, "apply -", &limits(60, 200)).text();
    has_arms(&one, 1);

    weir(&one, "experiment adopt login-20 thirty").fails_with("there are: now, twenty");
    assert_eq!(
        weir(&two, "experiment adopt login-20 --json").json()["state"],
        "adopted"
    );
    has_arms(&one, 0);
    let adopted = REQUESTS.replace(
        "service = \"login\"",
        "service = \"login-v2\"\ntimeout = \"800ms\"",
    );
    assert_eq!(
        (
            differences(&two, &limits(20, 200)),
            differences(&two, &adopted)
        ),
        (0, 0)
    );
}

#[test]
fn a_rollout_ends_by_an_operator_or_by_a_policy() {
    let zookeeper = ZooKeeperServer::start(Options::default()).unwrap();
    let [node] = Node::fleet(&zookeeper.connect_string());
    let apply = |options: &str, per_client, all| {
        with_file(
            &node,
            &format!("apply -{options}"),
            &limits(per_client, all),
        )
    };
    apply("", 60, 100).text();
    apply("", 60, 200).text();
    apply(" --to 10%", 20, 300).fails_with("\"all\" is an aggregate limit");
    for (share, slots) in [("10%", 1000), ("50%", 5000)] {
        let started = apply(&format!(" --to {share} --json"), 20, 200).json();
        assert_eq!(
            (&started["name"], &started["arms"][1]["slots"]),
            (&json!("limits-1"), &json!([0, slots]))
        );
        assert_eq!(started["share"], f64::from(slots) / 1e4);
        has_arms(&node, 1);
    }
    weir(&node, "rollback").fails_with("`weir experiment stop limits-1` takes it back");
    let again = apply(" --dry-run", 60, 200);
    assert!(
        again.errors.contains("the experiment limits-1 goes on"),
        "{}",
        again.errors
    );
    for _ in 0..2 {
        assert_eq!(
            weir(&node, "experiment stop limits-1 --json").json()["ended_by"],
            "operator"
        );
    }
    has_arms(&node, 0);
    // The versions that added and removed arms are no steps back.
    weir(&node, "rollback").text();
    assert_eq!(differences(&node, &limits(60, 100)), 0);

    for (name, options, per_client, key, expected) in [
        ("limits-2", "", 30, "ended_by", "policy"),
        ("limits-3", " --to 100%", 20, "state", "adopted"),
    ] {
        apply(" --to 10%", 20, 100).text();
        apply(options, per_client, 100).text();
        wait_until(expected, || shown(&node, name)[key] == expected);
        has_arms(&node, 0);
    }
    weir(&node, "experiment adopt limits-2").text();
    let listed = weir(&node, "experiment").text();
    assert!(listed.contains("ended by operator"), "{listed}");
}

#[test]
fn the_next_leader_takes_the_arms_away() {
    let zookeeper = ZooKeeperServer::start(Options::default()).unwrap();
    let mut nodes: [Node; 3] = Node::fleet(&zookeeper.connect_string());
    with_file(&nodes[0], "apply -", &limits(60, 100)).text();
    with_file(&nodes[0], "apply - --to 10%", &limits(20, 100)).text();
    let leader = weir(&nodes[0], "status --json").json()["leader"]["name"].take();
    let leader = (1..=3).position(|number| leader == format!("node-{number}"));
    nodes.swap(0, leader.unwrap());
    let [mut leader, other, _third] = nodes;
    has_arms(&other, 1);
    leader.kill();
    weir(&other, "experiment stop limits-1").text();
    has_arms(&other, 0);
}
