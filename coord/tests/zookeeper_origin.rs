//! Origins of policy versions, with a real server.

use std::time::Duration;

use weir_coord::zookeeper::{
    Author, Event, Origin, PolicyEntry, Publication, RECORD_BYTES_MAX, Revisions as _,
    ZooKeeperHandle,
};
use weir_model::PolicyVersion;

use crate::support::{self, Node, SESSION, observer, server, settings};

const FIRST: PolicyVersion = PolicyVersion(1);
const SECOND: PolicyVersion = PolicyVersion(2);
const THIRD: PolicyVersion = PolicyVersion(3);

async fn leader(servers: &str) -> Node {
    let mut leader = Node::spawn(1, settings(servers, SESSION));
    leader.until_event(Event::Standing).await;
    leader.take_over(0).await;
    leader
}

async fn put_in_force(zookeeper: &ZooKeeperHandle, publication: Publication) -> PolicyVersion {
    let version = zookeeper.publish(publication).await.unwrap();
    zookeeper.activate(version, 8).await.unwrap()
}

fn by(origin: Origin, document: &str, expected: PolicyVersion) -> Publication {
    Publication {
        origin,
        ..Publication::new(document, expected)
    }
}

fn origins(history: &[PolicyEntry]) -> Vec<(PolicyVersion, Origin)> {
    let pairs = history.iter();
    pairs
        .map(|entry| (entry.version, entry.origin.clone()))
        .collect()
}

#[tokio::test]
async fn a_version_has_its_author_and_the_version_it_restores() {
    let server = server();
    let leader = leader(&server.connect_string()).await;
    let other = Node::spawn(2, settings(&server.connect_string(), SESSION));
    let zookeeper = &leader.zookeeper;
    let ada = Origin {
        author: Some(Author::certified("ada").unwrap()),
        restores: None,
        ..Origin::default()
    };
    let root = Origin {
        author: Some(Author::claimed("root@edge-1").unwrap()),
        restores: Some(FIRST),
        ..Origin::default()
    };
    let unknown = Origin::default();
    // A document of the maximum size, since its origin does not count towards it.
    let large = "#".repeat(RECORD_BYTES_MAX);
    put_in_force(zookeeper, by(ada.clone(), &large, PolicyVersion(0))).await;
    put_in_force(zookeeper, by(unknown.clone(), "two", FIRST)).await;
    let third = put_in_force(zookeeper, by(root.clone(), "one", SECOND)).await;
    assert_eq!(third, THIRD, "origins use no version numbers");

    let history = other.zookeeper.history().await.unwrap();
    let expected = [(THIRD, root), (SECOND, unknown), (FIRST, ada)];
    assert_eq!(origins(&history), expected);
    assert!(history.iter().all(|entry| entry.stored_at_ms > 0));
}

#[tokio::test]
async fn the_author_of_a_confirmation_is_stored_beside_the_author_of_the_change() {
    let server = server();
    let leader = leader(&server.connect_string()).await;
    let zookeeper = &leader.zookeeper;
    let origin = Origin {
        author: Some(Author::certified("ada").unwrap()),
        restores: Some(FIRST),
        ..Origin::default()
    };
    put_in_force(zookeeper, Publication::new("one", PolicyVersion(0))).await;
    let grace = Some(Author::claimed("grace").unwrap());
    for (version, by) in [(SECOND, grace), (THIRD, None)] {
        let on_trial = Publication {
            trial: Some(Duration::from_secs(60)),
            ..self::by(origin.clone(), "another", PolicyVersion(version.0 - 1))
        };
        put_in_force(zookeeper, on_trial).await;
        assert_eq!(zookeeper.confirm(None, by.clone()).await, Ok(version));
        let expected = Origin {
            confirmed_by: by,
            ..origin.clone()
        };
        let history = zookeeper.history().await.unwrap();
        assert_eq!(origins(&history)[0], (version, expected));
    }
}

#[tokio::test]
async fn an_automatic_rollback_has_no_author() {
    let server = server();
    let leader = leader(&server.connect_string()).await;
    let zookeeper = &leader.zookeeper;
    put_in_force(zookeeper, Publication::new("one", PolicyVersion(0))).await;
    let on_trial = Publication {
        trial: Some(Duration::from_secs(60)),
        ..Publication::new("two", FIRST)
    };
    put_in_force(zookeeper, on_trial).await;
    assert_eq!(zookeeper.expire(SECOND).await, Ok(THIRD));
    let taken_back = Origin {
        author: None,
        restores: Some(FIRST),
        ..Origin::default()
    };
    let history = zookeeper.history().await.unwrap();
    assert_eq!(origins(&history)[0], (THIRD, taken_back));
}

#[tokio::test]
async fn an_invalid_origin_is_unknown_and_hides_no_version() {
    let server = server();
    let leader = leader(&server.connect_string()).await;
    let zookeeper = &leader.zookeeper;
    put_in_force(zookeeper, Publication::new("one", PolicyVersion(0))).await;
    put_in_force(zookeeper, Publication::new("two", FIRST)).await;
    let observer = observer(&server).await;
    for (path, data) in [
        ("/policy/v_0000000001/origin", &b"\xff\xfe"[..]),
        ("/policy/v_0000000002/notes", b"by another program"),
    ] {
        observer.create(path, data, &support::open()).await.unwrap();
    }
    let history = zookeeper.history().await.unwrap();
    let expected = [(SECOND, Origin::default()), (FIRST, Origin::default())];
    assert_eq!(origins(&history), expected);
}
