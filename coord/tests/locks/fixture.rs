//! A fleet's root on a server, and hosts that take one lock.

use std::{
    sync::OnceLock,
    time::{Duration, Instant},
};

use weir_coord::locks::{Held, Locks, Place};
use weir_model::Nanos;
use weir_testkit::{ZooKeeperServer, make_path};

use crate::support::{DEADLINE, FLEET, SESSION, server, settings};

pub(crate) const NAME: &str = "backup";
pub(crate) const DIRECTORY: &str = "/weir/test/named-locks/backup";
pub(crate) const SOON: Duration = Duration::from_millis(200);

pub(crate) fn clock() -> Nanos {
    static START: OnceLock<Instant> = OnceLock::new();
    Nanos::ZERO + Duration::from_secs(1_000) + START.get_or_init(Instant::now).elapsed()
}

pub(crate) fn locks(servers: &str, holder: &str) -> Locks {
    let paths = ["/app/locks".to_owned()];
    Locks::connect(settings(servers, SESSION), holder, &paths, clock)
}

/// Starts a server with the root of the fleet, which a node makes.
pub(crate) async fn initialised() -> ZooKeeperServer {
    let server = server();
    let made = make_path(&server.connect_string(), &format!("/weir/{FLEET}")).await;
    made.expect("a path");
    server
}

pub(crate) async fn taken(locks: &Locks) -> Held {
    let wanted = locks.lock(NAME).wait(DEADLINE).answer_within(DEADLINE);
    wanted.await.expect("the lock")
}

pub(crate) async fn places(locks: &Locks) -> Vec<Place> {
    let mut listed = locks.list(Some(NAME)).await.expect("a list");
    listed.pop().map(|lock| lock.places).unwrap_or_default()
}

pub(crate) async fn holders(locks: &Locks) -> Vec<String> {
    let holders = places(locks).await.into_iter().filter(|place| place.holds);
    holders.map(|place| place.holder).collect()
}
