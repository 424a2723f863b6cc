//! An ensemble of three servers with crashes, pauses and network failures.

use weir_coord::zookeeper::Event;
use weir_coord_core::record::{StoreOutcome, TermRecord};
use weir_model::Incarnation;
use weir_testkit::{Ensemble, Fault, Options, Proxy};
use zookeeper_client::Client;

use crate::support::{
    self, Node, SESSION, SHORT_SESSION, member, observer_of, server, settings, stored_term,
};

fn ensemble() -> Ensemble {
    Ensemble::start(3, &Options::default()).expect("three ZooKeeper servers")
}

/// Starts a node that leads the fleet.
async fn leader(servers: &str) -> (Node, Incarnation, TermRecord) {
    let mut node = Node::spawn(1, settings(servers, SESSION));
    let incarnation = node.registered().await;
    node.until_event(Event::Standing).await;
    let term = node.take_over(0).await;
    (node, incarnation, term)
}

/// Repeats a write until it succeeds. An unknown outcome may be retried, a fenced write may not.
async fn write(node: &mut Node, number: u128) {
    loop {
        match node.admit(member(number)).await {
            StoreOutcome::Committed => return,
            StoreOutcome::Fenced => panic!("fenced out of its own term"),
            StoreOutcome::Unknown => {}
        }
    }
}

/// Checks that the node is still in its first incarnation and leads the same term.
async fn assert_unchanged(node: &Node, client: &Client, life: Incarnation, term: &TermRecord) {
    assert_eq!(stored_term(client).await, *term);
    let registered = Event::Registered { incarnation: life };
    assert_eq!(node.times_seen(&registered), 1);
    assert!(!node.saw(&Event::SessionExpired));
}

#[tokio::test]
async fn session_and_term_survive_the_loss_of_one_server_after_the_other() {
    let mut ensemble = ensemble();
    let servers = ensemble.connect_string();
    let (mut node, life, term) = leader(&servers).await;
    // The last server leads the ensemble, so a new election takes place.
    for (number, server) in (1..).zip(0..3) {
        ensemble.kill(server);
        write(&mut node, number).await;
        ensemble.restart(server).expect("a server");
        ensemble.wait_until_serving(server).expect("a quorum");
    }
    let led = ensemble.leader().expect("a leader");
    ensemble.kill(led);
    write(&mut node, 9).await;
    let client = observer_of(&servers).await;
    assert_unchanged(&node, &client, life, &term).await;
}

#[tokio::test]
async fn a_node_leaves_paused_servers() {
    let ensemble = ensemble();
    let servers = ensemble.connect_string();
    let (mut node, life, term) = leader(&servers).await;
    for (number, server) in (1..).zip(0..3) {
        ensemble.server(server).pause().expect("a server");
        write(&mut node, number).await;
        ensemble.server(server).resume().expect("a server");
        ensemble.wait_until_serving(server).expect("a quorum");
    }
    let client = observer_of(&servers).await;
    assert_unchanged(&node, &client, life, &term).await;
}

#[tokio::test]
async fn a_node_survives_the_loss_of_one_connection_after_the_other() {
    let ensemble = ensemble();
    let mut proxies = Vec::new();
    for server in 0..3 {
        let server = ensemble.server(server).connect_string();
        proxies.push(Proxy::start(server).await.expect("a proxy"));
    }
    let servers: Vec<String> = proxies.iter().map(Proxy::connect_string).collect();
    let (mut node, life, term) = leader(&servers.join(",")).await;
    for (number, proxy) in (1..).zip(&proxies) {
        proxy.set(Fault::BlackHole);
        write(&mut node, number).await;
        proxy.set(Fault::None);
    }
    let client = observer_of(&ensemble.connect_string()).await;
    assert_unchanged(&node, &client, life, &term).await;
}

/// When the quorum is back, the session has expired. The term has not, since no other node took it
/// over.
#[tokio::test]
async fn the_term_survives_a_lost_quorum_and_the_session_does_not() {
    let mut ensemble = ensemble();
    let servers = ensemble.connect_string();
    let mut node = Node::spawn(1, settings(&servers, SHORT_SESSION));
    let first = node.registered().await;
    node.until_event(Event::Standing).await;
    node.take_over(0).await;
    for server in [0, 1] {
        ensemble.kill(server);
    }
    node.until_event(Event::Disconnected).await;
    let outcome = node.admit(member(1)).await;
    assert_eq!(outcome, StoreOutcome::Unknown, "no server could answer");
    // The session may have expired while the write waited.
    if !node.saw(&Event::SessionExpired) {
        node.until_event(Event::SessionExpired).await;
    }
    for server in [0, 1] {
        ensemble.restart(server).expect("a server");
    }
    node.until_event(Event::Connected).await;
    let second = node.registered().await;
    assert!(second > first, "{second:?} after {first:?}");
    write(&mut node, 2).await;
}

#[tokio::test]
async fn a_fleet_works_below_a_chroot() {
    let server = server();
    let client = Client::connector()
        .connect(&server.connect_string())
        .await
        .expect("a client");
    for parent in ["/some", "/some/where"] {
        client.create(parent, b"", &support::open()).await.unwrap();
    }
    let servers = format!("{}/some/where", server.connect_string());
    let (mut node, ..) = leader(&servers).await;
    write(&mut node, 1).await;
    let below = client.check_stat("/some/where/weir/test/term").await;
    assert!(below.unwrap().is_some());
    assert!(client.check_stat("/weir").await.unwrap().is_none());
}
