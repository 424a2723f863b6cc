//! Slots that hosts keep, and their end.

use std::time::Duration;

use tokio::sync::watch;
use weir_coord::locks::{Keep, LockFailure, Locks, Lost, expire_kept_locks};
use weir_testkit::ZooKeeperServer;
use zookeeper_client::Client;

use super::fixture::{NAME, SOON, clock, holders, initialised, locks, places, taken};
use crate::support::{Node, SESSION, id, observer, open, server, settings, until};

fn terms(keeper: u128) -> Keep {
    Keep {
        keeper: id(keeper),
        holder: format!("host{keeper}"),
        at_most: None,
        has_drained: false,
    }
}

/// Starts a node, which initialises the fleet and frees kept slots.
async fn node(number: u128, server: &ZooKeeperServer) -> Node {
    let mut node = Node::spawn(number, settings(&server.connect_string(), SESSION));
    node.registered().await;
    tokio::spawn(expire_kept_locks(
        &node.zookeeper,
        clock,
        watch::Sender::default(),
    ));
    node
}

async fn keep(locks: &Locks, terms: &Keep) -> u64 {
    let mut held = locks
        .lock(NAME)
        .for_keeper(terms.keeper)
        .await
        .expect("the lock");
    held.keep(terms).await.expect("a kept slot");
    let fence = held.fence();
    held.release().await;
    fence
}

#[tokio::test]
async fn a_kept_slot_stays_until_its_keeper_gives_it_back() {
    let server = initialised().await;
    let [one, two] = ["one", "two"].map(|name| locks(&server.connect_string(), name));
    let mut held = taken(&one).await;
    let waiting = tokio::spawn({
        let two = two.clone();
        async move { taken(&two).await.fence() }
    });
    until("the other one waits", async || {
        places(&two).await.len() == 2
    })
    .await;
    held.keep(&terms(1)).await.expect("a kept slot");
    let fence = held.fence();
    held.release().await;
    let client = Client::connect(&server.connect_string())
        .await
        .expect("a client");
    let place = client.check_stat(&places(&two).await[0].path).await;
    assert_eq!(
        place.expect("an answer").expect("a znode").ephemeral_owner,
        0
    );

    assert_eq!(
        keep(&one, &terms(1)).await,
        fence,
        "the keeper does not wait"
    );
    assert_eq!(two.give_back(NAME, id(2)).await, Ok(false));
    assert_eq!(holders(&two).await, ["host1"]);
    assert!(!waiting.is_finished());
    assert_eq!(two.give_back(NAME, id(1)).await, Ok(true));
    assert!(waiting.await.expect("the lock") > fence);
    assert_eq!(two.has_drained(NAME, id(1)).await, Ok(None));
}

#[tokio::test]
async fn nodes_free_a_slot_after_its_time_and_not_before_its_holder_stops() {
    let server = server();
    let _node = node(9, &server).await;
    let [one, two] = ["one", "two"].map(|name| locks(&server.connect_string(), name));
    let mut held = taken(&one).await;
    let limited = Keep {
        at_most: Some(Duration::from_secs(4)),
        has_drained: true,
        ..terms(1)
    };
    held.keep(&limited).await.expect("a kept slot");
    let next = async {
        let _next = taken(&two).await;
        held.left()
    };
    let (ended, left) = tokio::join!(held.run(std::future::pending::<()>()), next);
    assert_eq!((ended, left), (Err(Lost), Duration::ZERO));
    assert_eq!(two.has_drained(NAME, id(1)).await, Ok(Some(true)));
    assert_eq!(two.give_back(NAME, id(1)).await, Ok(false));
    assert_eq!(two.has_drained(NAME, id(1)).await, Ok(None));
}

#[tokio::test]
async fn the_time_left_is_stored_for_nodes_that_start_later() {
    let server = server();
    let first = node(9, &server).await;
    let one = locks(&server.connect_string(), "one");
    let at_most = Duration::from_secs(20);
    let limited = Keep {
        at_most: Some(at_most),
        ..terms(1)
    };
    keep(&one, &limited).await;
    until("less is left", async || {
        let kept = places(&one).await.pop().and_then(|place| place.kept);
        kept.is_some_and(|kept| kept.left < Some(at_most))
    })
    .await;
    // This waits for the end of the session, which the countdown must not delay.
    first.close().await;
}

#[tokio::test]
async fn a_removed_member_loses_its_slot_and_other_keepers_do_not() {
    let server = server();
    let _node = node(9, &server).await;
    let (client, member) = (observer(&server).await, format!("/roster/{}", id(1)));
    client
        .create(&member, b"{}", &open())
        .await
        .expect("a member");
    let one = locks(&server.connect_string(), "one");
    one.lock(NAME)
        .slots(2)
        .await
        .expect("a slot")
        .release()
        .await;
    keep(&one, &terms(1)).await;
    keep(&one, &terms(2)).await;
    let gone = places(&one)
        .await
        .into_iter()
        .map(|place| place.kept.map(|kept| kept.is_gone));
    assert_eq!(gone.collect::<Vec<_>>(), [Some(true), Some(false)]);
    assert_eq!(
        one.lock(NAME).wait(SOON).await.err(),
        Some(LockFailure::Busy)
    );

    client.delete(&member, None).await.expect("it was there");
    until("its slot is free", async || {
        holders(&one).await == ["host2"]
    })
    .await;
}

/// A leader must not forget these hosts.
#[tokio::test]
async fn nodes_know_the_hosts_that_keep_slots() {
    let server = server();
    let node = node(1, &server).await;
    let (sender, keepers) = watch::channel(Default::default());
    tokio::spawn(expire_kept_locks(&node.zookeeper, clock, sender));
    let locks = locks(&server.connect_string(), "one");
    keep(&locks, &terms(7)).await;
    until("the keeper is known", async || {
        *keepers.borrow() == Some([id(7)].into())
    })
    .await;
    assert_eq!(locks.give_back(NAME, id(7)).await, Ok(true));
    until("it keeps nothing", async || {
        *keepers.borrow() == Some([].into())
    })
    .await;
}
