//! The table of bans, on a real server.

use futures::future::join_all;
use weir_coord::zookeeper::{
    Ban, Credentials, Event,
    table::{Change, ChangeError, Freshness, Outcome, Snapshot, Table},
};
use weir_testkit::{Fault, Proxy, request};
use zookeeper_client::{Acl, AuthId, Error, Permission};

use crate::support::{Node, SESSION, candidates, observer, overwrite, server, settings, until};

/// The znode of the prefix that [`put`] bans.
const ZNODE: &str = "/bans/8d";

fn put(origin: &str) -> Vec<Change<Ban>> {
    vec![Change::Put(Ban {
        prefix: "198.51.100.7".parse().unwrap(),
        origin: origin.to_owned(),
        ends_at_ms: u64::MAX,
        reason: String::new(),
        copied_from: None,
    })]
}

fn lift(origin: &str) -> Vec<Change<Ban>> {
    vec![Change::Remove {
        key: "198.51.100.7".parse().unwrap(),
        origin: Some(origin.to_owned()),
    }]
}

fn table(node: &Node, saved: Snapshot<Ban>) -> Table<Ban> {
    Table::start(node.zookeeper.store(), saved)
}

fn copy(table: &Table<Ban>) -> Snapshot<Ban> {
    table.copy().borrow().clone()
}

async fn until_origins(table: &Table<Ban>, origins: &[&str], unreadable: usize) {
    until(&format!("the copy has {origins:?}"), async || {
        let copy = copy(table);
        let found = Vec::from_iter(copy.rows(0).map(|ban| &ban.origin));
        found == origins && copy.unreadable == unreadable && copy.freshness == Freshness::Current
    })
    .await;
}

#[tokio::test]
async fn thirty_writers_of_one_znode_lose_no_row() {
    let server = server();
    let nodes = candidates(&server, 3).await;
    // Each table has a writer of its own, so these conflict. The calls to one table are merged.
    let tables = (0..30).map(|number| table(&nodes[number % 3], Snapshot::default()));
    let tables = Vec::from_iter(tables);
    let origins = Vec::from_iter((0..90).map(|number| format!("{number:02}")));
    let calls = origins.iter().zip(tables.iter().cycle());
    let results = join_all(calls.map(|(origin, table)| table.change(put(origin)))).await;
    assert_eq!(results.concat(), vec![Ok(Outcome::Stored); 90]);
    for table in &tables {
        until_origins(
            table,
            &Vec::from_iter(origins.iter().map(String::as_str)),
            0,
        )
        .await;
    }
    let (_, stat) = observer(&server).await.get_data(ZNODE).await.unwrap();
    assert!(stat.version < 89, "no calls were merged");
}

#[tokio::test]
async fn an_unreadable_znode_keeps_its_last_rows() {
    let server = server();
    let nodes = candidates(&server, 1).await;
    let client = observer(&server).await;
    let bans = table(&nodes[0], Snapshot::default());
    bans.change(put("a")).await;

    overwrite(&client, ZNODE, b"{\"format\":1,\"rows\":[[").await;
    until_origins(&bans, &["a"], 1).await;
    assert_eq!(bans.change(put("b")).await, [Ok(Outcome::Stored)]);
    until_origins(&table(&nodes[0], Snapshot::default()), &["a", "b"], 0).await;

    let newer = b"{\"format\":3}";
    overwrite(&client, ZNODE, newer).await;
    until_origins(&bans, &["a", "b"], 1).await;
    let refused = bans.change(put("c")).await;
    assert!(matches!(&refused[..], [Err(ChangeError::Unchanged(why))] if why.contains("format 3")));
    assert_eq!(client.get_data(ZNODE).await.unwrap().0, newer);

    let by_hand = format!(
        r#"{{"format":1,"rows":[["198.51.100.7/32","a",{},""]]}}"#,
        u64::MAX
    );
    overwrite(&client, ZNODE, by_hand.as_bytes()).await;
    until_origins(&bans, &["a"], 0).await;

    let closed = [Acl::new(Permission::ADMIN, AuthId::anyone())];
    client.set_acl(ZNODE, &closed, None).await.unwrap();
    let refused = bans.change(put("c")).await;
    assert!(matches!(&refused[..], [Err(ChangeError::Unchanged(_))]));
    until_origins(&table(&nodes[0], copy(&bans)), &["a"], 1).await;
}

#[tokio::test]
async fn a_lost_table_is_stored_again_with_its_acl() {
    let mut server = server();
    let credentials = Credentials::new("weir", "a secret");
    let closed = settings(&server.connect_string(), SESSION).with_credentials(credentials);
    let mut node = Node::spawn(1, closed);
    node.until_event(Event::Standing).await;
    let bans = table(&node, Snapshot::default());
    bans.change([put("a"), put("lifted")].concat()).await;
    let lagging = copy(&bans);
    bans.change(lift("lifted")).await;

    server.restart_empty().unwrap();
    until("the table is stored again", async || {
        copy(&bans).created_at_ms > lagging.created_at_ms
    })
    .await;
    until_origins(&table(&node, lagging), &["a"], 0).await;
    until_origins(&bans, &["a"], 0).await;
    let stranger = observer(&server).await;
    for path in ["/bans", ZNODE] {
        assert_eq!(stranger.get_data(path).await, Err(Error::NoAuth));
    }
}

#[tokio::test]
async fn lost_changes_join_those_of_a_host_that_has_never_had_them() {
    let server = server();
    let nodes = candidates(&server, 1).await;
    let bans = table(&nodes[0], Snapshot::default());
    bans.change([put("again"), put("lifted"), put("old")].concat())
        .await;
    bans.change(put("brief")).await;
    let lagging = copy(&bans);
    let changes = [
        put("new"),
        put("unwanted"),
        lift("again"),
        lift("brief"),
        lift("lifted"),
    ];
    bans.change(changes.concat()).await;

    // The znodes below another path are empty, and no host with a copy follows them yet.
    let restored = format!("{}/restored", server.connect_string());
    let mut node = Node::spawn(1, settings(&restored, SESSION));
    node.until_event(Event::Standing).await;
    let fresh = table(&node, Snapshot::default());
    fresh
        .change([put("again"), put("latest"), lift("unwanted")].concat())
        .await;
    until_origins(
        &table(&node, lagging.clone()),
        &["again", "brief", "latest", "lifted", "old"],
        0,
    )
    .await;

    let expected = ["again", "latest", "new", "old"];
    until_origins(&table(&node, copy(&bans)), &expected, 0).await;
    until_origins(&table(&node, lagging), &expected, 0).await;
    until_origins(&fresh, &expected, 0).await;
}

#[tokio::test]
async fn a_write_is_unknown_while_zookeeper_stays_away() {
    let server = server();
    let proxy = Proxy::start(server.connect_string()).await.unwrap();
    let mut node = Node::spawn(1, settings(&proxy.connect_string(), SESSION));
    node.until_event(Event::Standing).await;
    let bans = table(&node, Snapshot::default());
    bans.change(put("a")).await;

    proxy.set_at(request::MULTI, Fault::BlackHole);
    let results = bans.change(put("b")).await;
    assert!(matches!(&results[..], [Err(ChangeError::Unknown(_))]));
}

#[tokio::test]
async fn a_write_without_a_reply_has_its_result_and_missed_changes_arrive() {
    let server = server();
    let proxy = Proxy::start(server.connect_string()).await.unwrap();
    let mut node = Node::spawn(1, settings(&proxy.connect_string(), SESSION));
    node.until_event(Event::Standing).await;
    let bans = table(&node, Snapshot::default());
    bans.change(put("a")).await;

    proxy.set_at(request::MULTI, Fault::ResetAtReply);
    assert_eq!(bans.change(put("b")).await, [Ok(Outcome::Stored)]);
    proxy.set_at(request::MULTI, Fault::BlackHole);
    let reset = async {
        proxy.until(Fault::BlackHole).await;
        proxy.set(Fault::None);
    };
    let (results, ()) = tokio::join!(bans.change(put("c")), reset);
    assert_eq!(results, [Ok(Outcome::Stored)]);
    until_origins(&bans, &["a", "b", "c"], 0).await;

    // The watch works on the new connection too.
    overwrite(
        &observer(&server).await,
        ZNODE,
        br#"{"format":1,"rows":[]}"#,
    )
    .await;
    until_origins(&bans, &[], 0).await;
}
