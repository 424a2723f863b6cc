//! Two hosts with one identity: the second waits, and a host that finds another one registered
//! gives up.

use tokio::time::timeout;
use weir_coord::{
    fleet::{Fleet, Notice},
    zookeeper::{self, Event, Events, Refusal},
};
use weir_coord_core::{
    member::HostUpdate,
    record::{LiveRecord, StoreOutcome},
};
use weir_model::Nanos;
use weir_testkit::{Fault, Proxy};
use zookeeper_client::Client;

use crate::support::{
    DEADLINE, Node, SESSION, SHORT_SESSION, address, first_host, id, live, member, observer,
    server, settings, until,
};

const NOW: Nanos = Nanos(1_000_000_000);

/// Address of a copy of host 1.
fn elsewhere() -> String {
    address(101)
}

fn twin_at(address: String) -> Event {
    Event::Refused(Refusal::DuplicateIdentity {
        node: id(1),
        name: live(1).name,
        address,
    })
}

async fn registered(observer: &Client) -> LiveRecord {
    let path = format!("/live/{}", id(1));
    let (data, _) = observer.get_data(&path).await.expect("a registration");
    serde_json::from_slice(&data).expect("JSON")
}

#[tokio::test]
async fn a_copy_of_a_host_waits_until_the_original_is_gone() {
    let server = server();
    let settings = settings(&server.connect_string(), SESSION);
    let mut original = Node::spawn(1, settings.clone());
    original.until_event(Event::Standing).await;

    let mut copy = Node::spawn_at(1, elsewhere(), settings);
    copy.until_event(twin_at(address(1))).await;
    let observer = observer(&server).await;
    assert_eq!(registered(&observer).await, live(1));
    // The original takes over, unaffected by the copy.
    original.take_over(0).await;
    assert!(!original.saw(&twin_at(elsewhere())));

    original.close().await;
    copy.until_event(Event::Accepted).await;
    copy.until_event(Event::Standing).await;
    assert_eq!(registered(&observer).await.address, elsewhere());
}

async fn until_noticed<T>(
    fleet: &mut Fleet,
    events: &mut Events,
    mut wanted: impl FnMut(Notice) -> Option<T>,
) -> T {
    let found = async {
        loop {
            let event = events.next().await.expect("the shell runs");
            if let Some(found) = fleet.handle_event(event, NOW).and_then(&mut wanted) {
                return found;
            }
        }
    };
    timeout(DEADLINE, found).await.expect("a notice")
}

#[tokio::test]
async fn a_host_replaced_under_its_identity_is_not_a_member_until_the_other_is_gone() {
    let server = server();
    let mut leader = Node::spawn(2, settings(&server.connect_string(), SESSION));
    leader.until_event(Event::Standing).await;
    leader.take_over(0).await;
    assert_eq!(leader.admit(member(1)).await, StoreOutcome::Committed);

    let proxy = Proxy::start(server.connect_string())
        .await
        .expect("a proxy");
    let through = settings(&proxy.connect_string(), SHORT_SESSION);
    let (zookeeper, mut events) = zookeeper::spawn(through, live(1));
    let mut fleet = first_host(zookeeper);
    let is_member = |notice| match notice {
        Notice::Host(HostUpdate::Member(member)) => Some(member.is_some()),
        _ => None,
    };
    assert!(until_noticed(&mut fleet, &mut events, is_member).await);

    proxy.set(Fault::BlackHole);
    let observer = observer(&server).await;
    let path = format!("/live/{}", id(1));
    until("its session is over", async || {
        observer
            .check_stat(&path)
            .await
            .expect("an answer")
            .is_none()
    })
    .await;
    let mut twin = Node::spawn_at(1, elsewhere(), settings(&server.connect_string(), SESSION));
    twin.registered().await;
    proxy.set(Fault::None);
    assert!(!until_noticed(&mut fleet, &mut events, is_member).await);
    // The roster changes and still contains this identity, which belongs to the other host.
    assert_eq!(leader.admit(member(3)).await, StoreOutcome::Committed);

    twin.close().await;
    let is_begun =
        |notice| matches!(notice, Notice::Host(HostUpdate::StartIncarnation { .. })).then_some(());
    until_noticed(&mut fleet, &mut events, |notice| {
        assert!(is_member(notice.clone()) != Some(true), "{notice:?}");
        is_begun(notice)
    })
    .await;
    assert!(until_noticed(&mut fleet, &mut events, is_member).await);
}
