//! Locks with several slots.

use std::time::Duration;

use futures::future::join_all;
use weir_coord::locks::LockFailure;

use super::fixture::{NAME, holders, initialised, locks, places, taken};
use crate::support::until;

#[tokio::test]
async fn the_stored_number_counts_until_nobody_holds_the_lock() {
    let server = initialised().await;
    let [one, two, three] =
        ["one", "two", "three"].map(|name| locks(&server.connect_string(), name));
    let alone = taken(&one).await;
    assert_eq!(alone.slots(), 1);
    let refused = two.lock(NAME).slots(2).await.err();
    assert_eq!(refused, Some(LockFailure::OtherSlots(1)));
    alone.release().await;

    let first = one.lock(NAME).slots(2).await.expect("a slot");
    let second = taken(&two).await;
    assert_eq!(second.slots(), 2);
    for other in [1, 3] {
        let refused = three.lock(NAME).slots(other).await.err();
        assert_eq!(refused, Some(LockFailure::OtherSlots(2)));
    }
    let waiting = tokio::spawn(async move { taken(&three).await });
    until("the third waits", async || places(&one).await.len() == 3).await;
    assert_eq!(holders(&one).await, ["one", "two"]);
    first.release().await;
    let third = waiting.await.expect("a slot");
    second.release().await;
    third.release().await;

    until("one slot is accepted", async || {
        let held = one.lock(NAME).slots(1).await;
        held.is_ok_and(|held| held.slots() == 1)
    })
    .await;
    for wrong in [0, 1_001] {
        let refused = one.lock(NAME).slots(wrong).await.err();
        assert_eq!(refused, Some(LockFailure::SlotCount(wrong)));
    }
}

/// They also store the number at the same time.
#[tokio::test]
async fn hosts_that_do_not_wait_fill_exactly_all_slots() {
    let server = initialised().await;
    let hosts: Vec<_> = (0..10)
        .map(|_| locks(&server.connect_string(), "host"))
        .collect();
    let wanted = hosts
        .iter()
        .map(|host| host.lock(NAME).slots(3).wait(Duration::ZERO).into_future());
    let results = join_all(wanted).await;
    let failures: Vec<_> = results
        .iter()
        .filter_map(|result| result.as_ref().err())
        .collect();
    assert_eq!(failures, [&LockFailure::Busy; 7]);
}
