//! A node of a test fleet, and conditions to wait for.

#![allow(unreachable_pub)]

pub mod leading;
pub mod log;
pub mod pem;

use std::{collections::BTreeSet, time::Duration};

use tokio::time::{Instant, timeout, timeout_at};
use weir_coord::{
    fleet::{Fleet, Host},
    grpc::{Security, Streams},
    zookeeper::{self, Event, Events, Settings, ZooKeeperHandle},
};
use weir_coord_core::{
    member::{Inherited, TakeOver},
    record::{LiveRecord, MemberRecord, StoreOutcome, TermRecord},
    timing::Timing,
};
use weir_model::{Incarnation, NodeId, PolicyVersion, Term};
use weir_testkit::{Options, ZooKeeperServer, until_within};
use zookeeper_client::{Client, CreateMode};

/// Time limit for each condition, also on a busy machine.
pub const DEADLINE: Duration = Duration::from_secs(30);
/// A session timeout that even a busy machine does not exceed.
pub const SESSION: Duration = Duration::from_secs(10);
/// A session timeout that is short enough to wait for.
pub const SHORT_SESSION: Duration = Duration::from_secs(2);
/// Name of the fleet in every test.
pub const FLEET: &str = "test";

pub fn server() -> ZooKeeperServer {
    log::print_others();
    ZooKeeperServer::start(Options::default()).expect("a ZooKeeper server")
}

pub fn settings(servers: &str, session: Duration) -> Settings {
    Settings::new(servers, FLEET)
        .expect("settings")
        .with_session_timeout(session)
}

pub fn id(number: u128) -> NodeId {
    NodeId::from_u128(number)
}

pub fn live(number: u128) -> LiveRecord {
    LiveRecord {
        node: id(number),
        name: format!("edge-{number}"),
        address: address(number),
        version: env!("CARGO_PKG_VERSION").to_owned(),
        weight: 1,
        boot_id: "f3d9".to_owned(),
        reads: 0,
        zone: None,
        limit_slots: None,
    }
}

pub fn address(number: u128) -> String {
    format!("198.18.0.{number}:7000")
}

/// Returns the part of host 1 in a fleet without TLS.
pub fn first_host(zookeeper: ZooKeeperHandle) -> Fleet {
    let host = Host {
        node: id(1),
        address: address(1),
        timing: Timing::DEFAULT,
        security: Security::Plain,
    };
    Fleet::new(host, zookeeper, Streams::default())
}

/// Starts nodes 1 to `count`, each after the one before it has queued for the election.
pub async fn candidates(server: &ZooKeeperServer, count: u128) -> Vec<Node> {
    let mut nodes = Vec::new();
    for number in 1..=count {
        let mut node = Node::spawn(number, settings(&server.connect_string(), SESSION));
        let position = if number == 1 {
            Event::Standing
        } else {
            Event::NotStanding {
                after: (number == 2).then(|| id(1)),
            }
        };
        node.until_event(position).await;
        nodes.push(node);
    }
    nodes
}

pub fn member(number: u128) -> MemberRecord {
    MemberRecord {
        node: id(number),
        name: format!("edge-{number}"),
        weight: 1,
        floors: Vec::new(),
        is_drained: false,
        is_powered_off: false,
        membership_lease: None,
    }
}

pub fn take_over(number: u128, at_least: u64) -> TakeOver {
    TakeOver {
        address: address(number),
        lease: Duration::from_secs(2),
        loan: Duration::ZERO,
        at_least: Term(at_least),
        voters: None,
        policy: PolicyVersion(0),
        live: BTreeSet::new(),
        instead_of: None,
        known: None,
        repair: None,
    }
}

/// Returns a client whose paths begin at the fleet's root.
pub async fn observer(server: &ZooKeeperServer) -> Client {
    observer_of(&server.connect_string()).await
}

/// Returns such a client for any of these servers.
pub async fn observer_of(servers: &str) -> Client {
    let client = Client::connector()
        .with_session_timeout(SESSION)
        .connect(servers)
        .await
        .expect("an observer");
    client.chroot(format!("/weir/{FLEET}")).expect("a path")
}

pub async fn stored_term(client: &Client) -> TermRecord {
    let (data, _) = client.get_data("/term").await.expect("a term");
    serde_json::from_slice(&data).expect("JSON")
}

/// Polls until the condition holds. Some tests have sessions of twice the [`DEADLINE`], whose end must not count.
pub async fn until(what: &str, holds: impl AsyncFnMut() -> bool) {
    until_within(DEADLINE, what, holds).await;
}

/// One node: its handle and its events.
pub struct Node {
    pub number: u128,
    pub zookeeper: ZooKeeperHandle,
    events: Events,
    /// All events so far, for messages of failures.
    seen: Vec<Event>,
}

impl Node {
    pub fn spawn(number: u128, settings: Settings) -> Self {
        Self::spawn_at(number, address(number), settings)
    }

    /// Starts a node with another address.
    pub fn spawn_at(number: u128, address: String, settings: Settings) -> Self {
        let live = LiveRecord {
            address,
            ..live(number)
        };
        let (zookeeper, events) = zookeeper::spawn(settings, live);
        Self {
            number,
            zookeeper,
            events,
            seen: Vec::new(),
        }
    }

    /// Reads events until one matches. Earlier ones are skipped.
    pub async fn until<T>(&mut self, what: &str, mut wanted: impl FnMut(Event) -> Option<T>) -> T {
        let by = Instant::now() + DEADLINE;
        loop {
            let Ok(event) = timeout_at(by, self.events.next()).await else {
                panic!(
                    "node {}: no {what} after {DEADLINE:?}; saw {:#?}",
                    self.number, self.seen
                );
            };
            let Some(event) = event else {
                panic!(
                    "node {}: ended before {what}; saw {:#?}",
                    self.number, self.seen
                );
            };
            self.seen.push(event.clone());
            if let Some(found) = wanted(event) {
                return found;
            }
        }
    }

    pub async fn until_event(&mut self, wanted: Event) {
        let what = format!("{wanted:?}");
        self.until(&what, |event| (event == wanted).then_some(()))
            .await;
    }

    /// Waits until its candidacy is not the lowest, with any predecessor.
    pub async fn until_not_standing(&mut self) {
        self.until("not standing", |event| {
            matches!(event, Event::NotStanding { .. }).then_some(())
        })
        .await;
    }

    /// Waits for all of these events, in any order.
    pub async fn until_all(&mut self, wanted: &[Event]) {
        let mut missing = wanted.to_vec();
        self.until(&format!("{wanted:?}"), |event| {
            missing.retain(|wanted| *wanted != event);
            missing.is_empty().then_some(())
        })
        .await;
    }

    pub async fn registered(&mut self) -> Incarnation {
        self.until("registration", |event| match event {
            Event::Registered { incarnation } => Some(incarnation),
            _ => None,
        })
        .await
    }

    /// Takes over. Panics if that fails.
    pub async fn take_over(&mut self, at_least: u64) -> TermRecord {
        self.zookeeper
            .take_over(take_over(self.number, at_least))
            .expect("room");
        self.taken_over().await.0
    }

    /// Requests a take-over.
    pub fn begin_take_over(&mut self) {
        self.zookeeper
            .take_over(take_over(self.number, 0))
            .expect("room");
    }

    /// Returns the result of a take-over. Panics if it failed.
    pub async fn taken_over(&mut self) -> (TermRecord, Inherited) {
        self.until("take-over", |event| match event {
            Event::TakenOver { record, inherited } => Some((record, inherited)),
            Event::TakeOverFailed { reason } => panic!("the take-over failed: {reason}"),
            _ => None,
        })
        .await
    }

    /// Returns the reason of a failed take-over. Panics if it succeeded.
    pub async fn take_over_failed(&mut self) -> zookeeper::TakeOverFailure {
        self.until("failed take-over", |event| match event {
            Event::TakenOver { record, .. } => panic!("took over {record:?}"),
            Event::TakeOverFailed { reason } => Some(reason),
            _ => None,
        })
        .await
    }

    pub async fn admit(&mut self, member: MemberRecord) -> StoreOutcome {
        self.zookeeper.admit(member.clone()).expect("room");
        self.admitted(member).await
    }

    pub async fn admitted(&mut self, member: MemberRecord) -> StoreOutcome {
        self.until("admission", |event| match event {
            Event::Admitted { node, outcome, .. } if node == member.node => Some(outcome),
            _ => None,
        })
        .await
    }

    /// Waits for this roster and returns its version.
    pub async fn until_members(&mut self, wanted: &[MemberRecord]) -> i32 {
        self.until("roster", |event| match event {
            Event::Members(roster) if roster.members == wanted => Some(roster.version),
            _ => None,
        })
        .await
    }

    /// Returns true if this event has arrived so far.
    pub fn saw(&self, event: &Event) -> bool {
        self.seen.contains(event)
    }

    pub fn saw_any(&self, wanted: impl Fn(&Event) -> bool) -> bool {
        self.seen.iter().any(wanted)
    }

    pub fn times_seen(&self, event: &Event) -> usize {
        self.seen.iter().filter(|seen| *seen == event).count()
    }

    /// Creates the fleet and leaves.
    pub async fn close_when_registered(mut self) {
        self.until_event(Event::Standing).await;
        self.close().await;
    }

    /// Shuts the node down and waits until its session is closed.
    pub async fn close(mut self) {
        drop(self.zookeeper);
        let drained = async { while self.events.next().await.is_some() {} };
        timeout(DEADLINE, drained).await.expect("an end");
    }
}

/// Overwrites a znode, as another program could.
pub async fn overwrite(client: &Client, path: &str, data: &[u8]) {
    client
        .set_data(path, data, None)
        .await
        .expect("an open ACL");
}

pub fn open() -> zookeeper_client::CreateOptions<'static> {
    CreateMode::Persistent.with_acls(zookeeper_client::Acls::anyone_all())
}
