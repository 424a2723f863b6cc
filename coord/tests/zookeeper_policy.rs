//! Policy documents with a real server and an unreliable network.

use std::time::Duration;

use weir_coord::zookeeper::{
    ActivePolicy, Author, Event, NO_LIMITS, PolicyError, Publication, RECORD_BYTES_MAX,
    Revisions as _, ZooKeeperHandle,
};
use weir_coord_core::{
    member::TakeOver,
    record::{PolicyRecord, StoreOutcome},
    trial::Trial,
};
use weir_model::PolicyVersion;
use weir_testkit::{Fault, Proxy, request};
use zookeeper_client::Client;

use crate::support::{self, Node, SESSION, id, observer, open, server, settings, take_over, until};

/// Number of members that a policy has room for.
const PLACES: u32 = 8;
const NONE: PolicyVersion = PolicyVersion(0);
const FIRST: PolicyVersion = PolicyVersion(1);
const SECOND: PolicyVersion = PolicyVersion(2);

async fn until_policy(node: &mut Node, wanted: PolicyVersion) -> String {
    node.until("policy", |event| match event {
        Event::Policy { version, document } if version == wanted => Some(document),
        _ => None,
    })
    .await
}

/// Stores a document and activates it, as if all nodes had prepared it at once.
async fn put_in_force(
    zookeeper: &ZooKeeperHandle,
    publication: Publication,
) -> Result<PolicyVersion, PolicyError> {
    let version = zookeeper.publish(publication).await?;
    zookeeper.activate(version, PLACES).await
}

async fn leader(servers: &str) -> Node {
    let mut leader = Node::spawn(1, settings(servers, SESSION));
    leader.until_event(Event::Standing).await;
    leader.take_over(0).await;
    leader
}

#[tokio::test]
async fn a_document_becomes_active_only_if_the_expected_version_is() {
    let server = server();
    let mut leader = leader(&server.connect_string()).await;
    let mut other = Node::spawn(2, settings(&server.connect_string(), SESSION));
    let zookeeper = leader.zookeeper.clone();

    assert_eq!(
        put_in_force(&zookeeper, Publication::new("one", NONE)).await,
        Ok(FIRST)
    );
    assert_eq!(until_policy(&mut leader, FIRST).await, "one");
    assert_eq!(until_policy(&mut other, FIRST).await, "one");
    let conflict = PolicyError::Conflict {
        expected: NONE,
        current: FIRST,
    };
    assert_eq!(
        put_in_force(&zookeeper, Publication::new("lost", NONE)).await,
        Err(conflict)
    );
    assert_eq!(
        put_in_force(&zookeeper, Publication::new("two", FIRST)).await,
        Ok(SECOND)
    );
    assert_eq!(until_policy(&mut other, SECOND).await, "two");

    let history = other.zookeeper.history().await.unwrap();
    let history: Vec<_> = history.iter().map(|e| (e.version, e.is_in_force)).collect();
    assert_eq!(history, [(SECOND, true), (FIRST, false)]);
    assert_eq!(other.zookeeper.text(FIRST).await.as_deref(), Ok("one"));
    let missing = PolicyVersion(9);
    assert_eq!(
        other.zookeeper.text(missing).await,
        Err(PolicyError::NoSuchVersion(missing))
    );
}

#[tokio::test]
async fn one_of_two_concurrent_publications_wins() {
    let server = server();
    let leader = leader(&server.connect_string()).await;
    let zookeeper = leader.zookeeper.clone();
    let (one, two) = tokio::join!(
        put_in_force(&zookeeper, Publication::new("one", NONE)),
        put_in_force(&zookeeper, Publication::new("two", NONE))
    );
    let won = [&one, &two].iter().filter(|result| result.is_ok()).count();
    assert_eq!(won, 1, "{one:?} {two:?}");
}

#[tokio::test]
async fn only_the_current_leader_publishes() {
    let server = server();
    let old = leader(&server.connect_string()).await;
    let mut new = Node::spawn(2, settings(&server.connect_string(), SESSION));
    let published = put_in_force(&new.zookeeper, Publication::new("never", NONE)).await;
    assert_eq!(published, Err(PolicyError::NotLeader));
    new.until_not_standing().await;
    new.take_over(0).await;
    let published = put_in_force(&old.zookeeper, Publication::new("late", NONE)).await;
    assert_eq!(published, Err(PolicyError::NotLeader));
    assert!(
        put_in_force(&new.zookeeper, Publication::new("one", NONE))
            .await
            .is_ok()
    );
}

/// Begins a term with other voters, and starts the removal of the former ones, which changes the version of `term`.
async fn change_voters(leader: &mut Node, voter: u128) {
    let how = TakeOver {
        voters: Some(vec![id(voter)]),
        ..take_over(1, 0)
    };
    leader.zookeeper.take_over(how).unwrap();
    let (record, _) = leader.taken_over().await;
    assert!(!record.former.is_empty());
    leader.zookeeper.drop_former(record.term).unwrap();
}

#[tokio::test]
async fn a_leader_changes_the_policy_while_it_removes_former_voters() {
    let server = server();
    let mut leader = leader(&server.connect_string()).await;
    let zookeeper = leader.zookeeper.clone();
    for number in 1..=5 {
        let (fallback, version) = (PolicyVersion(number - 1), PolicyVersion(number));
        change_voters(&mut leader, 2).await;
        let published = zookeeper.publish(on_trial("text", fallback)).await;
        assert_eq!(published, Ok(version));
        change_voters(&mut leader, 3).await;
        assert_eq!(zookeeper.activate(version, PLACES).await, Ok(version));
        change_voters(&mut leader, 4).await;
        let trial = Trial {
            version,
            fallback,
            left_ms: 1_000,
        };
        assert_eq!(zookeeper.note(trial).await, Ok(version));
        change_voters(&mut leader, 5).await;
        assert_eq!(zookeeper.confirm(None, None).await, Ok(version));
    }
}

#[tokio::test]
async fn a_document_too_large_for_a_znode_is_not_sent() {
    let server = server();
    let leader = leader(&server.connect_string()).await;
    let bytes = RECORD_BYTES_MAX + 1;
    let published =
        put_in_force(&leader.zookeeper, Publication::new("x".repeat(bytes), NONE)).await;
    assert_eq!(published, Err(PolicyError::TooLarge { bytes }));
    let largest = "x".repeat(RECORD_BYTES_MAX);
    assert_eq!(
        put_in_force(&leader.zookeeper, Publication::new(largest, NONE)).await,
        Ok(FIRST)
    );
}

#[tokio::test]
async fn an_unanswered_publication_is_not_activated_and_its_number_is_not_reused() {
    let server = server();
    let proxy = Proxy::start(server.connect_string()).await.unwrap();
    let leader = leader(&proxy.connect_string()).await;
    let observer = observer(&server).await;
    let zookeeper = leader.zookeeper.clone();
    proxy.set_at(request::MULTI, Fault::LoseReplies);
    let first =
        tokio::spawn(async move { put_in_force(&zookeeper, Publication::new("one", NONE)).await });
    until("the document is there", async || {
        observer
            .check_stat("/policy/v_0000000001")
            .await
            .is_ok_and(|stat| stat.is_some())
    })
    .await;
    proxy.set(Fault::None);
    let first = first.await.unwrap();
    assert!(matches!(first, Err(PolicyError::Refused(_))), "{first:?}");
    assert_eq!(
        put_in_force(&leader.zookeeper, Publication::new("two", NONE)).await,
        Ok(SECOND)
    );
    until("the lock is free", async || {
        observer
            .list_children("/locks/policy")
            .await
            .is_ok_and(|places| places.is_empty())
    })
    .await;
}

#[tokio::test]
async fn an_older_document_never_follows_a_newer_one() {
    let server = server();
    let mut leader = leader(&server.connect_string()).await;
    let zookeeper = leader.zookeeper.clone();
    put_in_force(&zookeeper, Publication::new("one", NONE))
        .await
        .unwrap();
    put_in_force(&zookeeper, Publication::new("two", FIRST))
        .await
        .unwrap();
    until_policy(&mut leader, SECOND).await;
    let older = Event::Policy {
        version: FIRST,
        document: "one".to_owned(),
    };
    let before = leader.times_seen(&older);
    let observer = observer(&server).await;
    support::overwrite(&observer, "/policy/current", b"1").await;
    until("it has been read", async || {
        server
            .ask("wchp")
            .is_ok_and(|watches| watches.contains("/policy/current"))
    })
    .await;
    // Events about it would precede this answer.
    assert_eq!(
        leader.admit(support::member(1)).await,
        StoreOutcome::Committed
    );
    assert_eq!(leader.times_seen(&older), before);
    let third = put_in_force(&zookeeper, Publication::new("three", FIRST))
        .await
        .unwrap();
    assert_eq!(third, PolicyVersion(3));
    assert_eq!(until_policy(&mut leader, third).await, "three");
}

/// Waits until the trial has this version, or until there is none.
async fn until_trial(node: &mut Node, wanted: Option<PolicyVersion>) -> Option<Trial> {
    node.until("trial", |event| match event {
        Event::Trial(trial) if trial.map(|trial| trial.version) == wanted => Some(trial),
        _ => None,
    })
    .await
}

async fn until_next(node: &mut Node, wanted: PolicyVersion) -> String {
    node.until("next policy", |event| match event {
        Event::NextPolicy { version, document } if version == wanted => Some(document),
        _ => None,
    })
    .await
}

fn on_trial(document: &str, expected: PolicyVersion) -> Publication {
    Publication {
        trial: Some(Duration::from_secs(60)),
        ..Publication::new(document, expected)
    }
}

#[tokio::test]
async fn all_nodes_receive_a_trial_and_a_confirmed_change_stays() {
    let server = server();
    let mut leader = leader(&server.connect_string()).await;
    let mut other = Node::spawn(2, settings(&server.connect_string(), SESSION));
    let zookeeper = leader.zookeeper.clone();
    put_in_force(&zookeeper, Publication::new("one", NONE))
        .await
        .unwrap();
    assert_eq!(
        zookeeper.confirm(None, None).await,
        Err(PolicyError::NoTrial)
    );
    assert_eq!(
        put_in_force(&zookeeper, on_trial("two", FIRST)).await,
        Ok(SECOND)
    );
    let expected = Trial {
        version: SECOND,
        fallback: FIRST,
        left_ms: 60_000,
    };
    for node in [&mut leader, &mut other] {
        assert_eq!(until_trial(node, Some(SECOND)).await, Some(expected));
    }
    let refused = put_in_force(&zookeeper, Publication::new("three", SECOND)).await;
    assert_eq!(refused, Err(PolicyError::OnTrial(SECOND)));
    let ada = Some(Author::certified("ada").unwrap());
    let wrong = zookeeper.confirm(Some(FIRST), ada.clone()).await;
    assert!(
        matches!(wrong, Err(PolicyError::Conflict { .. })),
        "{wrong:?}"
    );
    let confirmed_by = async || {
        zookeeper.history().await.unwrap()[0]
            .origin
            .clone()
            .confirmed_by
    };
    assert_eq!(confirmed_by().await, None);
    assert_eq!(
        zookeeper.confirm(Some(SECOND), ada.clone()).await,
        Ok(SECOND)
    );
    assert_eq!(confirmed_by().await, ada);
    until_trial(&mut other, None).await;
    assert_eq!(zookeeper.expire(SECOND).await, Err(PolicyError::NoTrial));
    let in_force = ActivePolicy {
        version: SECOND,
        before: FIRST,
        next: None,
        places: Some(PLACES),
    };
    assert_eq!(
        zookeeper.store().documents().active_limits().await,
        Ok(in_force)
    );
}

/// The leader and the operator's machine are gone. ZooKeeper has the remaining time, so the next
/// leader rolls back.
/// Guarantee 6.
#[tokio::test]
async fn the_next_leader_rolls_back_an_unconfirmed_change() {
    let server = server();
    let leader = leader(&server.connect_string()).await;
    let zookeeper = leader.zookeeper.clone();
    put_in_force(&zookeeper, Publication::new("one", NONE))
        .await
        .unwrap();
    put_in_force(&zookeeper, on_trial("two", FIRST))
        .await
        .unwrap();
    let noted = Trial {
        version: SECOND,
        fallback: FIRST,
        left_ms: 12_345,
    };
    assert_eq!(zookeeper.note(noted).await, Ok(SECOND));
    drop(zookeeper);
    leader.close().await;

    let mut next = Node::spawn(2, settings(&server.connect_string(), SESSION));
    next.until_all(&[Event::Standing, Event::Trial(Some(noted))])
        .await;
    assert_eq!(
        next.zookeeper.expire(SECOND).await,
        Err(PolicyError::NotLeader),
        "only the leader may change the policy"
    );
    next.take_over(0).await;
    let third = PolicyVersion(3);
    assert_eq!(next.zookeeper.expire(SECOND).await, Ok(third));
    let restored = Event::NextPolicy {
        version: third,
        document: "one".to_owned(),
    };
    next.until_all(&[Event::Trial(None), restored]).await;
    assert_eq!(next.zookeeper.activate(third, PLACES).await, Ok(third));
    assert_eq!(until_policy(&mut next, third).await, "one");
    assert_eq!(
        next.zookeeper.confirm(None, None).await,
        Err(PolicyError::NoTrial)
    );
}

#[tokio::test]
async fn either_the_confirmation_or_the_rollback_wins() {
    let server = server();
    let leader = leader(&server.connect_string()).await;
    let mut current = NONE;
    for round in 0..5 {
        let zookeeper = leader.zookeeper.clone();
        let version = put_in_force(&zookeeper, on_trial("one", current))
            .await
            .unwrap();
        let confirming = leader.zookeeper.clone();
        let (expired, confirmed) = tokio::join!(
            zookeeper.expire(version),
            tokio::spawn(async move { confirming.confirm(None, None).await })
        );
        let confirmed = confirmed.unwrap();
        if let Ok(restored) = expired {
            zookeeper.activate(restored, PLACES).await.unwrap();
        }
        assert_ne!(
            expired.is_ok(),
            confirmed.is_ok(),
            "{round}: {expired:?} {confirmed:?}"
        );
        current = zookeeper
            .store()
            .documents()
            .active_limits()
            .await
            .unwrap()
            .version;
        assert_eq!(current == version, confirmed.is_ok());
    }
}

#[tokio::test]
async fn an_unconfirmed_first_policy_is_rolled_back_to_none() {
    let server = server();
    let mut leader = leader(&server.connect_string()).await;
    let zookeeper = leader.zookeeper.clone();
    put_in_force(&zookeeper, on_trial("one", NONE))
        .await
        .unwrap();
    assert_eq!(zookeeper.expire(FIRST).await, Ok(SECOND));
    assert_eq!(zookeeper.activate(SECOND, PLACES).await, Ok(SECOND));
    assert_eq!(until_policy(&mut leader, SECOND).await, NO_LIMITS);
}

/// Rule 12: all nodes receive a document before it becomes active, and only the current leader
/// activates it.
#[tokio::test]
async fn all_nodes_prepare_a_document_before_it_is_active() {
    let server = server();
    let mut old = leader(&server.connect_string()).await;
    let mut other = Node::spawn(2, settings(&server.connect_string(), SESSION));
    other.until_not_standing().await;
    let zookeeper = old.zookeeper.clone();
    put_in_force(&zookeeper, Publication::new("one", NONE))
        .await
        .unwrap();
    assert_eq!(
        zookeeper.publish(Publication::new("two", FIRST)).await,
        Ok(SECOND)
    );
    for node in [&mut old, &mut other] {
        assert_eq!(until_next(node, SECOND).await, "two");
    }
    assert_eq!(
        zookeeper
            .store()
            .documents()
            .active_limits()
            .await
            .unwrap()
            .version,
        FIRST
    );
    assert_eq!(
        other.zookeeper.activate(SECOND, PLACES).await,
        Err(PolicyError::NotLeader),
        "only the leader may activate a policy"
    );
    // The leader fails before it has recorded the activation, so its successor does.
    other.take_over(0).await;
    assert_eq!(
        zookeeper.activate(SECOND, PLACES).await,
        Err(PolicyError::NotLeader)
    );
    assert_eq!(other.zookeeper.activate(SECOND, PLACES).await, Ok(SECOND));
    assert_eq!(until_policy(&mut old, SECOND).await, "two");
    assert_eq!(
        other.zookeeper.activate(FIRST, PLACES).await,
        Ok(SECOND),
        "versions only grow"
    );
    assert_eq!(
        other
            .zookeeper
            .store()
            .documents()
            .active_limits()
            .await
            .unwrap()
            .next,
        None
    );
}

#[tokio::test]
async fn a_pending_document_blocks_others_until_it_is_cancelled() {
    let server = server();
    let leader = leader(&server.connect_string()).await;
    let zookeeper = leader.zookeeper.clone();
    assert_eq!(zookeeper.publish(on_trial("one", NONE)).await, Ok(FIRST));
    let refused = zookeeper.publish(Publication::new("two", NONE)).await;
    assert_eq!(refused, Err(PolicyError::Pending(FIRST)));
    let instead = Publication {
        ends_trial: true,
        ..Publication::new("two", NONE)
    };
    assert_eq!(zookeeper.publish(instead).await, Ok(SECOND));
    assert_eq!(zookeeper.activate(SECOND, PLACES).await, Ok(SECOND));
    let in_force = zookeeper.store().documents().active_limits().await.unwrap();
    assert_eq!(
        (in_force.version, in_force.before, in_force.next),
        (SECOND, NONE, None)
    );
    assert_eq!(
        zookeeper.confirm(None, None).await,
        Err(PolicyError::NoTrial)
    );
}

/// Waits for a take-over, and returns its policy record.
/// Guarantee 1.
#[tokio::test]
async fn the_next_leader_receives_the_member_capacity() {
    let server = server();
    let mut first = leader(&server.connect_string()).await;
    let mut second = Node::spawn(2, settings(&server.connect_string(), SESSION));
    let publication = Publication::new("one", NONE);
    let version = first.zookeeper.publish(publication).await.unwrap();
    assert_eq!(first.zookeeper.activate(version, 2).await, Ok(FIRST));
    let small = PolicyRecord {
        version: FIRST,
        places: Some(2),
    };
    first.until_event(Event::PolicyRecord(small)).await;
    second.until_not_standing().await;
    second.begin_take_over();
    assert_eq!(second.taken_over().await.1.in_force, small);

    // A former leader cannot write. The capacity of one version never shrinks.
    let written = first.zookeeper.activate(FIRST, 8).await;
    assert_eq!(written, Err(PolicyError::NotLeader));
    assert_eq!(second.zookeeper.activate(FIRST, 8).await, Ok(FIRST));
    let large = PolicyRecord {
        places: Some(8),
        ..small
    };
    first.until_event(Event::PolicyRecord(large)).await;
    assert_eq!(second.zookeeper.activate(FIRST, 3).await, Ok(FIRST));
    first.begin_take_over();
    assert_eq!(first.taken_over().await.1.in_force, large);

    // More capacity is not a new policy, so the previous version stays the same.
    let in_force = first
        .zookeeper
        .store()
        .documents()
        .active_limits()
        .await
        .unwrap();
    assert_eq!((in_force.before, in_force.next), (NONE, None));
}

/// Records from an older release, malformed ones, and a deleted one.
#[tokio::test]
async fn an_incomplete_policy_record_does_not_prevent_a_leader() {
    let server = server();
    let mut first = leader(&server.connect_string()).await;
    let observer = observer(&server).await;
    let older = br#"{"version":7,"before":6}"#;
    let known = PolicyRecord {
        version: PolicyVersion(7),
        places: None,
    };
    for (data, found) in [
        (older.as_slice(), known),
        (b"nonsense".as_slice(), PolicyRecord::UNKNOWN),
    ] {
        observer
            .set_data("/policy/current", data, None)
            .await
            .unwrap();
        first.begin_take_over();
        assert_eq!(first.taken_over().await.1.in_force, found);
    }
    observer.delete("/policy/current", None).await.unwrap();
    first.begin_take_over();
    assert_eq!(first.taken_over().await.1.in_force, PolicyRecord::UNKNOWN);
}

#[tokio::test]
async fn the_member_capacity_is_recorded_before_the_first_policy() {
    let server = server();
    let zookeeper = leader(&server.connect_string()).await.zookeeper;
    assert_eq!(zookeeper.activate(NONE, PLACES).await, Ok(NONE));
    let places = zookeeper
        .store()
        .documents()
        .active_limits()
        .await
        .unwrap()
        .places;
    assert_eq!(places, Some(PLACES));
}

/// ZooKeeper was restored from a backup and lacks a document that a host remembers.
#[tokio::test]
async fn a_missing_document_is_not_activated() {
    let server = server();
    let leader = leader(&server.connect_string()).await;
    let written = leader.zookeeper.activate(SECOND, PLACES).await;
    assert!(
        matches!(written, Err(PolicyError::Refused(_))),
        "{written:?}"
    );
    assert_eq!(
        leader
            .zookeeper
            .store()
            .documents()
            .active_limits()
            .await
            .unwrap()
            .version,
        NONE
    );
}

/// The same loss, but the leader has the active document, and has received the next one.
/// Guarantee 1.
#[tokio::test]
async fn a_lost_document_is_stored_again_and_keeps_its_number() {
    let server = server();
    let mut leader = leader(&server.connect_string()).await;
    let zookeeper = leader.zookeeper.clone();
    let [fifth, sixth] = [5, 6].map(PolicyVersion);
    zookeeper.remember(sixth, "six");
    zookeeper.remember(fifth, "five");
    // The older copy is from the trial of an earlier version, which must not block later ones.
    let trial = br#"{"version":2,"fallback":1,"left_ms":60000}"#;
    let client = observer(&server).await;
    client
        .create("/policy/current/trial", trial, &open())
        .await
        .unwrap();
    assert_eq!(zookeeper.activate(fifth, PLACES).await, Ok(fifth));
    assert_eq!(
        zookeeper
            .store()
            .documents()
            .active_limits()
            .await
            .unwrap()
            .version,
        fifth
    );
    assert_eq!(until_policy(&mut leader, fifth).await, "five");
    for (expected, version) in [
        (fifth, PolicyVersion(7)),
        (PolicyVersion(7), PolicyVersion(8)),
    ] {
        let published = put_in_force(&zookeeper, Publication::new("another", expected)).await;
        assert_eq!(published, Ok(version));
    }
    assert_eq!(zookeeper.text(fifth).await.as_deref(), Ok("five"));
}

/// Deletes a document, with its origin if it has one.
async fn delete_document(client: &Client, path: &str) {
    for name in client.list_children(path).await.unwrap() {
        client
            .delete(&format!("{path}/{name}"), None)
            .await
            .unwrap();
    }
    client.delete(path, None).await.unwrap();
}

/// Deletes everything below `policy` except the number of the active version, as in an empty
/// ZooKeeper.
async fn lose_documents(client: &Client) {
    client.delete("/policy/current", None).await.unwrap();
    for name in client.list_children("/policy").await.unwrap() {
        delete_document(client, &format!("/policy/{name}")).await;
    }
    client.delete("/policy", None).await.unwrap();
    client.create("/policy", b"", &open()).await.unwrap();
    let current = client.create("/policy/current", b"0", &open());
    current.await.unwrap();
}

#[tokio::test]
async fn after_any_loss_the_next_version_follows_the_active_one() {
    let server = server();
    let leader = leader(&server.connect_string()).await;
    let zookeeper = leader.zookeeper.clone();
    let observer = observer(&server).await;
    let publish = async |expected| {
        let published = put_in_force(&zookeeper, Publication::new("another", expected)).await;
        published.expect("a version")
    };
    for in_force in [5, 66, 100, 200].map(PolicyVersion) {
        for loss in 0..2 {
            let in_force = PolicyVersion(in_force.0 + loss);
            lose_documents(&observer).await;
            zookeeper.remember(in_force, "the one in force");
            assert_eq!(zookeeper.activate(in_force, PLACES).await, Ok(in_force));
            let next = PolicyVersion(in_force.0 + 1);
            assert_eq!(publish(in_force).await, next, "loss {loss}");
        }
        let last = PolicyVersion(in_force.0 + 2);
        let old = format!("/policy/v_{:010}", in_force.0 + 1);
        delete_document(&observer, &old).await;
        assert_eq!(publish(last).await, PolicyVersion(last.0 + 1));
    }
}
