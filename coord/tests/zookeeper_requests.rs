//! The store of the `requests` document, on a real server.

use std::sync::Arc;

use tokio::sync::watch;
use weir_coord::zookeeper::{
    HISTORY_MAX, PolicyError, Publication, Revisions as _, Store, StoredRequests,
};
use weir_model::PolicyVersion;

use crate::support::{candidates, observer, server, until};

/// Starts the mirror of a host that has saved a version, and returns its copy.
fn mirror(
    store: &Store,
    version: u64,
    stored_at_ms: i64,
) -> watch::Receiver<Option<Arc<StoredRequests>>> {
    let saved = StoredRequests {
        version: PolicyVersion(version),
        stored_at_ms,
        text: "saved".to_owned(),
    };
    let (store, (sender, copy)) = (store.clone(), watch::channel(Some(Arc::new(saved))));
    tokio::spawn(async move {
        store
            .requests()
            .mirror(&sender, &watch::Sender::new(None))
            .await
    });
    copy
}

#[tokio::test]
async fn one_of_two_concurrent_changes_wins_and_old_versions_are_deleted() {
    let server = server();
    let nodes = candidates(&server, 2).await;
    let [one, two] = [0, 1].map(|index| nodes[index].zookeeper.store());
    let last = HISTORY_MAX as u64 + 3;
    for before in (0..last).map(PolicyVersion) {
        let [first, second] = ["one", "two"].map(|text| Publication::new(text, before));
        let (winner, error) = match tokio::join!(
            async { one.requests().publish(first.clone()).await },
            async { two.requests().publish(second.clone()).await }
        ) {
            (Ok(_), Err(error)) => ("one", error),
            (Err(error), Ok(_)) => ("two", error),
            both => panic!("{both:?}"),
        };
        let (expected, current) = (before, before.next());
        assert_eq!(error, PolicyError::Conflict { expected, current });
        assert_eq!(one.requests().document(current).await.unwrap().text, winner);
    }
    let stored = observer(&server).await.list_children("/requests").await;
    assert_eq!(stored.unwrap().len(), HISTORY_MAX);
    assert_eq!(
        two.requests().history().await.unwrap()[0].version,
        PolicyVersion(last)
    );
}

#[tokio::test]
async fn a_lost_document_is_stored_again_unless_another_was_applied_since() {
    let server = server();
    let nodes = candidates(&server, 1).await;
    let store = nodes[0].zookeeper.store();
    let first = store
        .requests()
        .publish(Publication::new("in ZooKeeper", PolicyVersion(0)))
        .await
        .unwrap();
    let now_ms = store.requests().document(first).await.unwrap().stored_at_ms;

    let outdated = mirror(&store, 9, now_ms - 1);
    let has = |version| {
        outdated
            .borrow()
            .as_ref()
            .is_some_and(|own| own.version == version)
    };
    until("the host follows ZooKeeper", async || has(first)).await;

    let _newer = mirror(&store, 7, now_ms + 1);
    until("the other host has the lost version", async || {
        has(PolicyVersion(7))
    })
    .await;
    assert_eq!(
        store
            .requests()
            .document(PolicyVersion(7))
            .await
            .unwrap()
            .text,
        "saved"
    );
}
