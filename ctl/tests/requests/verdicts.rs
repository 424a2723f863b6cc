//! The prospects of an experiment, and the way of counts from a host to the leader's verdict.

use std::{fmt::Write as _, fs};

use serde_json::{Value, json};
use weir_experiment::{Counter, GROUPS, Tally, TallyKey};
use weir_proto::tallies::v1::{TallyReport, tallies_client::TalliesClient};
use weir_testkit::{Node, Options, ZooKeeperServer, wait_until};

use super::support::{weir, weir_in, with_file};

const FILE: &str = "version = 1\n\
    [experiment]\nname = \"same\"\nunit = \"source\"\nlength = \"1h\"\nwarm_up = \"1s\"\n\
    [[arm]]\nname = \"now\"\n[[arm]]\nname = \"new\"\n\
    [decide]\nmetric = \"errors\"\nleast = \"0.1%\"\n[[guard]]\nmetric = \"errors\"\nworse_by = \"0.2%\"\n";

#[test]
fn a_plan_comes_from_the_access_log() {
    let mut log = String::new();
    for request in 0..3_600_u32 {
        let (minute, second) = (request / 60, request % 60);
        let line = json!({
            "time": format!("2026-12-25T22:{minute:02}:{second:02}Z"),
            "address": std::net::Ipv4Addr::from_bits(0x0a00_0000 + request),
            "method": "GET",
            "path": "/",
            "status": if request % 10 == 0 { 502 } else { 200 },
        });
        writeln!(log, "{line}").unwrap();
    }
    let directory = tempfile::tempdir().unwrap();
    let plan = |file: &str, log: &str, options: &str| {
        fs::write(directory.path().join("a.toml"), file).unwrap();
        fs::write(directory.path().join("log"), log).unwrap();
        weir_in(
            directory.path(),
            &format!("experiment plan a.toml {options}"),
        )
    };
    let detectable = |file: &str| {
        plan(file, &log, "--log log --json").json()["detectable"]
            .as_f64()
            .unwrap()
    };
    // Independent requests: 2.895 · √(0.1 · 0.9 · 2 / 1,800) = 2.9 points.
    let in_an_hour = detectable(FILE);
    assert!((0.028..0.034).contains(&in_an_hour), "{in_an_hour}");
    assert!((detectable(&FILE.replace("1h", "4h")) / in_an_hour - 0.5).abs() < 1e-9);
    assert!(
        (detectable(&FILE.replace("length", "share = \"25%\"\nlength")) / in_an_hour - 2.0).abs()
            < 1e-9
    );

    let text = plan(FILE, &log, "--log log").text();
    assert!(
        text.contains("errors is 10.00 % in 3600 requests") && text.contains("it needs"),
        "{text}"
    );
    plan(FILE, "GET / 200\n", "--log log").fails_with("log has 0 requests");
    plan(&FILE.replacen("errors", "retries", 1), &log, "--log log")
        .fails_with("does not count retries");
    plan(&FILE.replace("1h", "1min"), &log, "--log log").fails_with("a.toml:5:10: error");
    assert_eq!(plan(FILE, &log, "--log none").code, Some(2));
}

/// Hands in counts as a gate does: 1,000 requests in each group, with these errors in each arm.
fn hand_in(node: &Node, key: TallyKey, errors: [u64; 2]) {
    let mut tally = Tally::new(2);
    for (arm, group) in (0..2 * GROUPS).map(|cell| (cell % 2, cell / 2)) {
        tally.add(arm, group, Counter::Requests, 1_000);
        tally.add(arm, group, Counter::Errors, errors[arm]);
    }
    let socket = format!("unix:{}", node.path("gate.sock").display());
    tokio::runtime::Runtime::new().unwrap().block_on(async {
        let channel = tonic::transport::Endpoint::from_shared(socket).unwrap();
        let mut client = TalliesClient::new(channel.connect().await.unwrap());
        client.add(TallyReport::new(key, &tally)).await.unwrap();
    });
}

fn has_metric(node: &Node, line: &str) -> bool {
    node.page("/metrics")
        .is_some_and(|page| page.contains(line))
}

fn leads(node: &Node) -> bool {
    has_metric(node, "\nweir_is_leader 1")
}

#[test]
fn the_next_leader_continues_the_counts_and_a_guard_ends_the_experiment() {
    let zookeeper = ZooKeeperServer::start(Options::default()).unwrap();
    let mut nodes = Node::fleet::<3>(&zookeeper.connect_string());
    wait_until("a node leads", || nodes.iter().any(leads));
    nodes.sort_by_key(|node| !leads(node));
    let [mut leader, one, two] = nodes;
    let started = with_file(&one, "experiment start - --json", FILE).json();
    let key = TallyKey {
        experiment: started["id"].as_u64().unwrap(),
        stage: 1,
    };
    let shown = || {
        serde_json::from_str::<Value>(&weir(&two, "experiment same --json").output)
            .unwrap_or_default()
    };
    let errors = || shown()["report"]["arms"][0]["rows"][0]["values"].take();
    wait_until("the warm-up is over", || shown()["state"] == "running");

    hand_in(&leader, key, [10, 10]);
    wait_until("the leader has stored its counts", || {
        has_metric(&leader, "role=\"guard\"} 0\n") && errors() == json!([0.01, 0.01])
    });
    leader.kill();

    wait_until("another node leads", || [&one, &two].into_iter().any(leads));
    hand_in(if leads(&one) { &two } else { &one }, key, [30, 70]);
    wait_until("a guard has ended it", || shown()["ended_by"] == "guard");
    assert_eq!(
        errors(),
        json!([0.02, 0.04]),
        "the sum of both leaders' counts"
    );
    weir(&two, "experiment same").fails_with("guard: surely worse by more than 0.20 points");
    let state = "weir_experiment_state{experiment=\"same\",state=\"ended_by_a_guard\"} 1";
    wait_until("the metric shows it", || has_metric(&one, state));
}
