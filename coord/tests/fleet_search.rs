//! Search for the leader without ZooKeeper.
//! Guarantee 2.

use std::time::Duration;

use futures::FutureExt as _;
use tokio::{net::TcpListener, time::timeout};
use tonic::transport::Server;
use weir_coord::{
    grpc::{self, AttachService, Inbound, Security, Streams},
    zookeeper::{self, Event},
};
use weir_coord_core::{
    follower::{Follower, FollowerConfig},
    member::LeaderAddress,
    record::StoreOutcome,
    rules::Rules,
    timing::Timing,
};
use weir_model::{Incarnation, Nanos, PolicyVersion, Term, message::FromNode};
use weir_testkit::{Fault, Proxy};

use crate::support::{
    DEADLINE, Node, SESSION, first_host, id, live, member, server, settings, until,
};

const TICK: Duration = Timing::DEFAULT.tick;

/// Starts a node's gRPC service, and returns its address.
async fn serve(streams: Streams) -> (String, Inbound) {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let address = listener.local_addr().expect("its address").to_string();
    let (service, inbound) = AttachService::new(streams);
    let server = Server::builder().add_service(service);
    tokio::spawn(server.serve_with_incoming(grpc::incoming(listener, Security::Plain)));
    (address, inbound)
}

fn report(number: u128, now: Nanos) -> FromNode {
    let follower_config = FollowerConfig {
        node: id(number),
        incarnation: Incarnation(1),
        term: Term(1),
        abstains_until: Nanos::ZERO,
    };
    let follower = Follower::new(follower_config, PolicyVersion(0), [], Rules::ALL);
    FromNode::Report(follower.report(now, &[]))
}

#[tokio::test]
async fn a_node_without_zookeeper_learns_the_leader_from_voters() {
    let server = server();
    let streams = Streams::default();
    let (other_address, _inbound) = serve(streams.clone()).await;
    let through = settings(&server.connect_string(), SESSION);
    let mut other = Node::spawn_at(2, other_address, through);
    other.until_event(Event::Standing).await;
    // Nothing listens at the leader's address.
    let term = other.take_over(0).await.term;
    assert_eq!(other.admit(member(1)).await, StoreOutcome::Committed);

    let proxy = Proxy::start(server.connect_string()).await;
    let proxy = proxy.expect("a proxy");
    let through = settings(&proxy.connect_string(), SESSION);
    let (zookeeper, mut events) = zookeeper::spawn(through, live(1));
    let mut fleet = first_host(zookeeper);
    let mut now = Nanos(1_000_000_000);
    while fleet.members().is_empty() || fleet.live().len() < 2 || fleet.term().is_none() {
        let event = timeout(DEADLINE, events.next()).await.expect("an event");
        fleet.handle_event(event.expect("the shell runs"), now);
    }
    proxy.set(Fault::BlackHole);

    // Another node leads by now, and the voter knows it.
    let successor = Streams::default();
    successor.open();
    let (successor_address, mut reports) = serve(successor).await;
    streams.suspicion().set(id(2), None);
    streams.suspicion().set_newest(Some(LeaderAddress {
        term: term.next(),
        leader: id(3),
        address: successor_address,
    }));
    until("it reports to the successor", async || {
        now = now + TICK;
        while let Some(Some(event)) = events.next().now_or_never() {
            fleet.handle_event(event, now);
        }
        fleet.tick(Duration::ZERO, now);
        fleet.send(report(1, now), now);
        matches!(reports.try_recv(), Ok(FromNode::Report(report)) if report.node == id(1))
    })
    .await;
    assert_eq!(fleet.term().map(|record| record.term), Some(term));
}
