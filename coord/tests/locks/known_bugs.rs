//! Bugs that other clients of ZooKeeper have had. A command that outlives its lock is a test of `weir`.

use std::{
    sync::atomic::{AtomicU32, Ordering},
    time::Duration,
};

use futures::future::join_all;
use tokio::time::sleep;
use weir_coord::locks::{LockFailure, Locks};
use weir_testkit::{Fault, Proxy, ZooKeeperServer, make_path, request};
use zookeeper_client::{Acls, Client, CreateMode};

use super::fixture::{DIRECTORY, NAME, SOON, holders, initialised, locks, places, taken};
use crate::support::{DEADLINE, until};

/// Returns a server, a host behind a faulty network, and one with a direct connection.
async fn two_hosts() -> (ZooKeeperServer, Proxy, Locks, Locks) {
    let server = initialised().await;
    let proxy = Proxy::start(server.connect_string())
        .await
        .expect("a proxy");
    let faulty = locks(&proxy.connect_string(), "one");
    let direct = locks(&server.connect_string(), "two");
    (server, proxy, faulty, direct)
}

/// Returns a server with the lock's directory, a plain client of it, and a host.
async fn host_and_other_client() -> (ZooKeeperServer, Client, Locks) {
    let server = initialised().await;
    let servers = server.connect_string();
    make_path(&servers, DIRECTORY).await.expect("a path");
    let client = Client::connect(&servers).await.expect("a client");
    (server, client, locks(&servers, "two"))
}

async fn has_places(locks: &Locks, count: usize) {
    let what = format!("the lock has {count} places");
    until(&what, async || places(locks).await.len() == count).await;
}

/// Netflix/curator #3, kazoo #732.
#[tokio::test]
async fn a_lost_answer_to_the_creation_leaves_no_orphan() {
    let (server, proxy, one, two) = two_hosts().await;
    make_path(&server.connect_string(), DIRECTORY)
        .await
        .expect("a path");
    proxy.set_at(request::CREATE, Fault::LoseReplies);
    let heal = async {
        has_places(&two, 1).await;
        proxy.set(Fault::None);
    };
    let (held, ()) = tokio::join!(taken(&one), heal);
    assert_eq!(places(&two).await.len(), 1);
    held.release().await;
    assert_eq!(places(&two).await, []);
}

/// CURATOR-462, aiozk #34.
#[tokio::test]
async fn giving_up_leaves_no_place() {
    let (_server, _proxy, one, two) = two_hosts().await;
    for slots in [1, 2] {
        let mut held = Vec::new();
        for _ in 0..slots {
            held.push(two.lock(NAME).slots(slots).await.expect("a slot"));
        }
        for patience in [Duration::ZERO, SOON] {
            assert_eq!(
                one.lock(NAME).wait(patience).await.err(),
                Some(LockFailure::Busy)
            );
            has_places(&two, held.len()).await;
        }
        tokio::select! {
            _ = one.lock(NAME) => panic!("all slots are taken"),
            () = has_places(&two, held.len() + 1) => {}
        }
        has_places(&two, held.len()).await;
        drop(held);
        has_places(&two, 0).await;
    }
}

/// CURATOR-604. The place of an earlier session has the same holder.
#[tokio::test]
async fn a_new_session_does_not_take_an_old_place_for_its_own() {
    let (server, proxy, one, _) = two_hosts().await;
    let old = taken(&one).await;
    proxy.set(Fault::BlackHole);
    let new = taken(&locks(&server.connect_string(), "one")).await;
    assert_eq!(old.left(), Duration::ZERO);
    assert!(new.fence() > old.fence());
}

/// CURATOR-678.
#[tokio::test]
async fn a_release_without_a_connection_is_repeated() {
    let (_server, proxy, one, two) = two_hosts().await;
    let held = taken(&one).await;
    let witness = one.lock("witness").await.expect("a lock");
    proxy.set(Fault::BlackHole);
    drop(held);
    sleep(SOON).await;
    assert_eq!(holders(&two).await, ["one"]);
    proxy.set(Fault::None);
    has_places(&two, 0).await;
    let listed = two.list(Some("witness")).await.expect("a list");
    assert_eq!(
        listed[0].places[0].fence,
        witness.fence(),
        "the session has not ended"
    );
}

/// CURATOR-335, CURATOR-315.
#[tokio::test]
async fn a_lease_whose_list_was_never_read_is_deleted() {
    /// The operation code of a request for the children of a znode.
    const LIST: i32 = 8;
    let (_server, proxy, one, two) = two_hosts().await;
    let first = two.lock(NAME).slots(2).await.expect("a slot");
    let _second = taken(&two).await;
    let lose_the_list = async {
        has_places(&two, 3).await;
        proxy.set_at(LIST, Fault::LoseReplies);
        first.release().await;
        proxy.until(Fault::LoseReplies).await;
    };
    tokio::select! {
        biased;
        () = lose_the_list => {}
        _ = one.lock(NAME).answer_within(DEADLINE) => panic!("the list was not read"),
    }
    proxy.set(Fault::None);
    has_places(&two, 1).await;
    taken(&two).await;
}

/// kazoo #213.
#[tokio::test]
async fn there_are_never_more_holders_than_slots() {
    const SLOTS: u32 = 3;
    let server = initialised().await;
    let holders = AtomicU32::new(0);
    let hosts = (0..8).map(async |_| {
        let locks = locks(&server.connect_string(), "host");
        for _ in 0..5 {
            let held = locks.lock(NAME).slots(SLOTS).await.expect("a slot");
            assert!(holders.fetch_add(1, Ordering::Relaxed) < SLOTS);
            sleep(SOON / 2).await;
            holders.fetch_sub(1, Ordering::Relaxed);
            held.release().await;
        }
    });
    join_all(hosts).await;
}

/// kazoo #606. After the largest sequence number follows the smallest.
#[tokio::test]
async fn a_number_that_has_wrapped_waits_behind_the_largest() {
    let (_server, client, two) = host_and_other_client().await;
    let options = CreateMode::Ephemeral.with_acls(Acls::anyone_all());
    for (holder, number) in [("holder", i32::MAX), ("newcomer", i32::MIN)] {
        let path = format!("{DIRECTORY}/{holder}-lock-{number}");
        client
            .create(&path, holder.as_bytes(), &options)
            .await
            .expect("a place");
    }
    assert_eq!(holders(&two).await, ["holder"]);
}

/// Netflix/curator #281. Curator sorts by what follows the last `lock-`, and kazoo by what follows `__lock__`.
#[tokio::test]
async fn places_of_other_clients_count_and_other_children_do_not() {
    let (server, client, locks) = host_and_other_client().await;
    let options = CreateMode::EphemeralSequential.with_acls(Acls::anyone_all());
    for name in [
        "_c_6f1c2b9e-0000-4000-8000-000000000001-lock-",
        "_c_6f1c2b9e000040008000000000000001-lock-",
        "0123456789abcdef0123456789abcdef__lock__",
    ] {
        let prefix = format!("{DIRECTORY}/{name}");
        let (_, sequence) = client
            .create(&prefix, b"", &options)
            .await
            .expect("a place");
        assert_eq!(
            locks.lock(NAME).wait(SOON).await.err(),
            Some(LockFailure::Busy)
        );
        let path = format!("{prefix}{sequence}");
        client.delete(&path, None).await.expect("it was there");
        taken(&locks).await.release().await;
    }
    make_path(&server.connect_string(), &format!("{DIRECTORY}/notes"))
        .await
        .expect("notes");
    taken(&locks).await.release().await;
}
