//! A leader and its own host, which is a regular member.

use std::time::Duration;

use tokio::time::timeout;
use weir_coord::zookeeper::Event;
use weir_coord_core::record::Roster;
use weir_coord_core::record::TermRecord;
use weir_model::{Term, message::ToNode};

use crate::support::{
    self, id,
    leading::{BEGIN, TIMING, leading, policy, report},
    member,
};

/// Longer than it takes to connect over loopback.
const A_WHILE: Duration = Duration::from_millis(200);

fn alone() -> Roster {
    Roster {
        version: 1,
        members: vec![member(1)],
    }
}

/// Nothing listens at the host's own address, since a leader does not connect to itself.
#[tokio::test]
async fn a_leader_reaches_its_own_host_without_a_stream() {
    let (mut fleet, _events) = leading(alone(), policy(1));
    let asked = (0..20).find_map(|tick| {
        let now = BEGIN + TIMING.tick * tick;
        fleet.send(report(1, now), now);
        fleet.tick(Duration::ZERO, now);
        fleet.poll_message()
    });
    assert!(
        matches!(&asked, Some(ToNode::Propose(propose)) if propose.position.term == Term(1)),
        "{asked:?}"
    );
    assert_eq!(fleet.poll_message(), None, "one message a tick");
}

/// After a restart, `term` may still name this node as the leader.
#[tokio::test]
async fn a_restarted_leader_does_not_attach_to_itself() {
    let (mut fleet, _events) = leading(alone(), policy(1));
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await;
    let listener = listener.expect("a port");
    let own = listener.local_addr().expect("its address").to_string();
    let deposed = |leader| TermRecord {
        term: Term(1 + leader as u64),
        leader: Some(id(leader)),
        address: own.clone(),
        ..TermRecord::NO_LEADER
    };
    let told = |record| Event::Term { record, version: 1 };
    fleet.handle_event(told(deposed(1)), BEGIN);
    assert!(timeout(A_WHILE, listener.accept()).await.is_err());
    fleet.handle_event(told(deposed(2)), BEGIN);
    assert!(fleet.leader().is_none());
    let called = timeout(support::DEADLINE, listener.accept()).await;
    assert!(called.is_ok(), "another node is attached to");
}
