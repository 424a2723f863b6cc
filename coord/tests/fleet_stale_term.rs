//! A stored `term` below one that this node knew before a restart.
//! Guarantee 1.

use std::time::Duration;

use futures::FutureExt as _;
use weir_coord::{
    fleet::Fleet,
    zookeeper::{self, Event, Events},
};
use weir_coord_core::{record::TermRecord, timing::Timing};
use weir_model::{Nanos, Term};

use crate::support::{
    Node, SESSION, first_host, id, live, observer, overwrite, server, settings, stored_term, until,
};

/// A daemon's fleet and its events.
struct Daemon {
    fleet: Fleet,
    events: Events,
    now: Nanos,
    stands: bool,
}

impl Daemon {
    /// Handles all waiting events, and a tick.
    fn go_on(&mut self) {
        self.now = self.now + Timing::DEFAULT.tick;
        while let Some(Some(event)) = self.events.next().now_or_never() {
            self.stands |= event == Event::Standing;
            self.fleet.handle_event(event, self.now);
        }
        self.fleet.tick(Duration::ZERO, self.now);
    }
}

/// ZooKeeper was restored from a backup while the daemon restarted. The new process has not
/// promised any term, and neither have most voters if they restarted too.
#[tokio::test]
async fn a_restarted_daemon_does_not_lead_below_its_last_known_term() {
    let server = server();
    let mut before = Node::spawn(1, settings(&server.connect_string(), SESSION));
    before.until_event(Event::Standing).await;
    let known = before.take_over(8).await.term;
    assert_eq!(known, Term(9));
    before.close().await;
    let observer = observer(&server).await;
    let of_term = |term| TermRecord {
        term,
        voters: vec![id(1)],
        ..TermRecord::NO_LEADER
    };
    let write = async |term| {
        let record = serde_json::to_vec(&of_term(Term(term))).expect("JSON");
        overwrite(&observer, "/term", &record).await;
    };
    write(3).await;

    let through = settings(&server.connect_string(), SESSION);
    let (zookeeper, events) = zookeeper::spawn(through.clone(), live(1));
    let mut daemon = Daemon {
        fleet: first_host(zookeeper),
        events,
        now: Nanos(1_000_000_000),
        stands: false,
    };
    daemon.fleet.remember_term(known);
    until("nobody else stands, and it may", async || {
        daemon.go_on();
        daemon.stands && daemon.fleet.term().is_some()
    })
    .await;
    // Once it receives the registration of another host, its earlier requests to ZooKeeper are
    // done.
    let _other = Node::spawn(2, through);
    until("it hears of another host", async || {
        daemon.go_on();
        daemon.fleet.live().len() == 2
    })
    .await;
    assert!(daemon.fleet.leader().is_none(), "it leads with an old term");
    assert_eq!(stored_term(&observer).await.term, Term(3));

    // The operator writes a higher term.
    write(10).await;
    until("it leads", async || {
        daemon.go_on();
        daemon.fleet.leader().is_some()
    })
    .await;
    assert_eq!(stored_term(&observer).await.term, Term(11));
}
