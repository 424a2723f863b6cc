//! A lock with one slot, and its beat.

use std::time::Duration;

use tokio::sync::watch;
use weir_coord::locks::{LockFailure, Lost};
use weir_testkit::{Ensemble, Fault, Options, Proxy, ZooKeeperServer};
use zookeeper_client::{Acl, Acls, Client, CreateMode, Permission};

use super::fixture::{DIRECTORY, NAME, SOON, clock, holders, initialised, locks, places, taken};
use crate::support::{FLEET, open, until};

#[tokio::test]
async fn one_client_holds_a_lock_until_it_lets_go() {
    let server = initialised().await;
    let [one, two] = ["one", "two"].map(|name| locks(&server.connect_string(), name));
    let first = taken(&one).await;
    assert!(first.left() > Duration::ZERO && first.left() <= first.term());
    assert_eq!(
        two.lock(NAME).wait(SOON).await.err(),
        Some(LockFailure::Busy)
    );
    let now = two.lock(NAME).wait(Duration::ZERO).await;
    assert_eq!(now.err(), Some(LockFailure::Busy));
    let other = two.lock("another").await.expect("another lock");
    assert!(other.fence() > first.fence());
    let waiting = tokio::spawn(async move { taken(&two).await.fence() });
    let fence = first.fence();
    until("both are listed", async || {
        let places = one.list(None).await.expect("places");
        let [other, lock] = &places[..] else {
            return false;
        };
        assert_eq!((other.name.as_str(), lock.name.as_str()), ("another", NAME));
        let places = &lock.places;
        assert_eq!((places[0].holder.as_str(), places[0].fence), ("one", fence));
        places.len() == 2
    })
    .await;
    assert!(!first.is_revoked());
    assert_eq!(holders(&one).await, ["one"]);
    let asked = one.revoke(&places(&one).await[0], false).await;
    assert_eq!(asked, Ok(()));
    until("it is asked", async || first.is_revoked()).await;
    first.release().await;
    assert!(waiting.await.expect("the lock") > fence);
}

#[tokio::test]
async fn malformed_names_are_refused_at_once() {
    let server = ZooKeeperServer::stopped(Options::default()).expect("a port");
    let locks = locks(&server.connect_string(), "one");
    for name in ["", ".", "..", "a//b", "a b", "ä", &"x".repeat(101)] {
        let refused = locks.lock(name).await.err();
        assert_eq!(refused, Some(LockFailure::Name(name.to_owned())));
    }
    let refused = locks.lock(NAME).answer_within(SOON).await.err();
    assert_eq!(refused, Some(LockFailure::Unreachable));
}

/// The znode disappears, as if the session had ended.
#[tokio::test]
async fn work_ends_with_its_lock() {
    let server = initialised().await;
    let held = taken(&locks(&server.connect_string(), "one")).await;
    assert_eq!(held.run(async { 7 }).await, Ok(7));
    let client = Client::connect(&server.connect_string())
        .await
        .expect("a client");
    let [place] = &client.list_children(DIRECTORY).await.expect("places")[..] else {
        panic!("the lock has one place");
    };
    let path = format!("{DIRECTORY}/{place}");
    assert_eq!(client.get_data(&path).await.expect("data").0, b"one");
    client.delete(&path, None).await.expect("it was there");
    assert_eq!(held.run(std::future::pending::<()>()).await, Err(Lost));
    assert_eq!(held.left(), Duration::ZERO);
}

/// The server keeps the session until its timeout has passed since the last answer.
#[tokio::test]
async fn a_holder_without_answers_stops_before_the_next_one_begins() {
    let server = initialised().await;
    let proxy = Proxy::start(server.connect_string())
        .await
        .expect("a proxy");
    let held = taken(&locks(&proxy.connect_string(), "one")).await;
    let next = locks(&server.connect_string(), "two");
    proxy.set(Fault::BlackHole);
    let next = tokio::spawn(async move {
        let held = taken(&next).await;
        (clock(), held)
    });
    assert_eq!(held.run(std::future::pending::<()>()).await, Err(Lost));
    let stopped = clock();
    let (begun, _held) = next.await.expect("the lock");
    assert!(begun > stopped, "{begun:?} is not after {stopped:?}");
}

/// A leader of ZooKeeper does not notice at once that it has lost its majority. Until then it answers `sync`.
#[tokio::test]
async fn a_server_without_a_majority_keeps_no_lock_alive() {
    let ensemble = Ensemble::start(3, &Options::default()).expect("three servers");
    let mut leader = None;
    until("a server leads", async || {
        leader = ensemble.leader();
        leader.is_some()
    })
    .await;
    let leader = leader.expect("it leads");
    let servers = ensemble.server(leader).connect_string();
    let client = Client::connect(&servers).await.expect("a client");
    let made = client.mkdir(&format!("/weir/{FLEET}"), &open()).await;
    made.expect("a path");
    let followers = || {
        (0..3)
            .filter(|server| *server != leader)
            .map(|server| ensemble.server(server))
    };
    let pause = || followers().for_each(|server| server.pause().expect("it runs"));
    let resume = || followers().for_each(|server| server.resume().expect("it is paused"));
    pause();
    client.sync("/").await.expect("an answer");
    resume();

    let held = taken(&locks(&servers, "one")).await;
    pause();
    assert!(held.left() > Duration::ZERO);
    assert_eq!(held.run(std::future::pending::<()>()).await, Err(Lost));
    resume();
}

/// The next process takes the place over while the session of the first one still exists, and after its end.
#[tokio::test]
async fn a_resumed_place_stays_first_and_keeps_its_fence() {
    let server = initialised().await;
    let proxy = Proxy::start(server.connect_string())
        .await
        .expect("a proxy");
    let old = taken(&locks(&proxy.connect_string(), "one")).await;
    let [new, other] = ["one", "two"].map(|name| locks(&server.connect_string(), name));
    let waiting = tokio::spawn(async move { taken(&other).await.fence() });
    until("the other one waits", async || {
        places(&new).await.len() == 2
    })
    .await;
    let witness = locks(&proxy.connect_string(), "one");
    let _ends_with_the_old_session = witness.lock("witness").await.expect("a lock");
    proxy.set(Fault::BlackHole);

    let resumed = new.resume(NAME, old.place()).await.expect("the place");
    assert_eq!(resumed.fence(), old.fence());
    until("the old sessions have ended", async || {
        new.list(Some("witness")).await.expect("a list").is_empty()
    })
    .await;
    assert_eq!(holders(&new).await, ["one"]);
    assert_eq!(places(&new).await[0].fence, old.fence());
    assert!(!waiting.is_finished());
    resumed.release().await;
    assert!(waiting.await.expect("the lock") > old.fence());

    for foreign in [old.place(), &format!("/weir/{FLEET}/named-locks")] {
        let refused = new.resume(NAME, foreign).await.err();
        assert_eq!(refused, Some(LockFailure::NotHeld));
    }
}

/// Other programs have to be able to queue in a directory that Weir has created.
#[tokio::test]
async fn a_shared_directory_has_the_acl_of_its_parent() {
    let server = initialised().await;
    let client = Client::connect(&server.connect_string())
        .await
        .expect("a client");
    let acl = [Acl::new(
        Permission::ALL,
        zookeeper_client::AuthId::new("ip", "127.0.0.1"),
    )];
    let options = CreateMode::Persistent.with_acls(Acls::new(&acl));
    client.create("/app", b"", &options).await.expect("a znode");
    let locks = locks(&server.connect_string(), "one");
    let held = locks.lock("/app/locks/job").await.expect("the lock");
    assert!(held.place().starts_with("/app/locks/job/_c_"));
    assert_eq!(
        client.get_acl("/app/locks/job").await.expect("an ACL").0,
        acl
    );
    let listed = locks.list(None).await.expect("a list");
    let names: Vec<&str> = listed.iter().map(|lock| lock.name.as_str()).collect();
    assert_eq!(names, ["/app/locks/job"]);
}

#[tokio::test]
async fn a_host_raises_the_fences_of_all_above_the_highest_that_it_has_seen() {
    const SEEN: u64 = 1 << 50;
    let server = initialised().await;
    let highest = watch::Sender::new(SEEN);
    let witness = locks(&server.connect_string(), "witness").with_highest_fence(highest.clone());
    let other = locks(&server.connect_string(), "other");
    let held = taken(&witness).await;
    let first = held.fence();
    assert!(first > SEEN && *highest.borrow() == first, "{first}");
    assert_eq!(places(&other).await[0].fence, first);
    held.release().await;
    assert!(taken(&other).await.fence() > first);
}
