//! Daemons and gates of releases before 0.8.0.

use std::process::Command;

use tokio::runtime::Runtime;
use tonic::{Code, Status, transport::Endpoint};
use weir_proto::gate::v1::{
    FeedRequest, FollowExperimentsRequest, experiment_feed_client::ExperimentFeedClient,
    feed_client::FeedClient,
};
use weir_testkit::{
    Node, Options, Process, Ran, Registration, Znodes, ZooKeeperServer, program, wait_until,
};

const OLD_ID: &str = "00000000-0000-0000-0000-000000000009";
const OLD_DAEMON: &str = "Weir on edge-old (version 0.0.9) is too old to run beside this release; upgrade it to 0.8.0 first";

fn status(node: &Node) -> Ran {
    Ran::of(&mut node.weir(&["status"]))
}

#[test]
fn a_daemon_joins_no_fleet_with_an_older_one_but_stays_when_one_comes() {
    let zookeeper = ZooKeeperServer::start(Options::default()).unwrap();
    let servers = zookeeper.connect_string();
    let znodes = Znodes::connect(&servers);
    let [first, mut second] = Node::fleet(&servers);
    // Release 0.7.0 has the level of 0.8.0, so only the version counts.
    let old = Registration::create(&servers, OLD_ID, "edge-old");
    for node in [&first, &second] {
        wait_until("the status names the old daemon", || {
            status(node).output.contains(OLD_DAEMON)
        });
        assert_eq!(status(node).code, Some(1));
    }

    second.stop();
    let mut command = Command::new(program("weir-node"));
    command.arg("--config").arg(second.path("node.toml"));
    // With the exit code 2, systemd would not start the daemon again after the old host's upgrade.
    command.env("NOTIFY_SOCKET", second.path("no-systemd"));
    let mut refused = Process::spawn(&mut command, &second.path("refused.log"));
    assert_eq!(refused.wait().code(), Some(1));
    assert!(refused.log().contains(OLD_DAEMON));
    drop(old);

    // The host's own earlier daemon is no obstacle, although its registration has outlasted it.
    let id = second.id.to_string();
    let own = Registration::create(&servers, &id, "node-2");
    second.restart();
    wait_until("the daemon has reached its registration", || {
        second.log().contains("another host is registered")
    });
    drop(own);
    second.wait_until_ready();
    assert!(znodes.read(&format!("/live/{id}")).is_some());
}

#[test]
fn a_new_session_beside_an_older_daemon_ends_no_daemon() {
    let zookeeper = ZooKeeperServer::start(Options::default()).unwrap();
    let servers = zookeeper.connect_string();
    let [node] = Node::fleet(&servers);
    let pid = nix::unistd::Pid::from_raw(node.process_id().cast_signed());
    let signal = |signal| nix::sys::signal::kill(pid, signal).unwrap();
    let _old = Registration::create(&servers, OLD_ID, "edge-old");
    let znodes = Znodes::connect(&servers);
    let is_registered = || znodes.read(&format!("/live/{}", node.id)).is_some();
    signal(weir_testkit::Signal::SIGSTOP);
    wait_until("the session has expired", || !is_registered());
    signal(weir_testkit::Signal::SIGCONT);
    wait_until("the daemon registers again", is_registered);
}

/// Opens both streams of a gate with this level, and returns their refusals.
fn open_streams(node: &Node, reads: u32) -> [Option<Status>; 2] {
    Runtime::new().unwrap().block_on(async {
        let socket = format!("unix:{}", node.path("gate.sock").display());
        let channel = Endpoint::from_shared(socket).unwrap().connect().await;
        let channel = channel.unwrap();
        let request = FeedRequest {
            reads,
            ..FeedRequest::default()
        };
        let feed = FeedClient::new(channel.clone()).follow(request).await;
        let mut experiments = ExperimentFeedClient::new(channel);
        let experiments = experiments.follow(FollowExperimentsRequest { reads }).await;
        [feed.err(), experiments.err()]
    })
}

#[test]
fn an_older_gate_gets_no_streams_and_is_named() {
    let zookeeper = ZooKeeperServer::start(Options::default()).unwrap();
    let [node] = Node::fleet(&zookeeper.connect_string());
    assert!(open_streams(&node, 17).iter().all(Option::is_none));
    assert!(!status(&node).output.contains("too old"));
    for refusal in [0, 16]
        .into_iter()
        .flat_map(|level| open_streams(&node, level))
    {
        let refusal = refusal.expect("a refusal");
        assert_eq!(refusal.code(), Code::FailedPrecondition);
        assert!(refusal.message().ends_with("upgrade it to 0.8.0 first"));
    }
    wait_until("the status names the gate", || {
        open_streams(&node, 16);
        let status = status(&node);
        status.code == Some(1) && status.output.contains("node-1 (its gate) is too old")
    });
    wait_until("the gate is forgotten", || status(&node).code == Some(0));
}
