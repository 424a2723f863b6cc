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

fn table(node: &Node, saved: Snapshot<Ban>) -> Table<Ban> {
    Table::start(node.zookeeper.requests(), saved)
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
    let (older, _) = client.get_data(ZNODE).await.unwrap();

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

    overwrite(&client, ZNODE, &older).await;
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
    let lift = Change::Remove {
        key: "198.51.100.7".parse().unwrap(),
        origin: Some("lifted".to_owned()),
    };
    bans.change(vec![lift]).await;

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
async fn a_lost_reply_is_an_unknown_outcome_and_missed_changes_arrive() {
    let server = server();
    let proxy = Proxy::start(server.connect_string()).await.unwrap();
    let mut node = Node::spawn(1, settings(&proxy.connect_string(), SESSION));
    node.until_event(Event::Standing).await;
    let bans = table(&node, Snapshot::default());
    bans.change(put("a")).await;

    proxy.set_at(request::MULTI, Fault::LoseReplies);
    let observer = observer(&server).await;
    let reset = async {
        until("the write has arrived", async || {
            observer.get_data(ZNODE).await.unwrap().1.version == 1
        })
        .await;
        proxy.set(Fault::None);
    };
    let (results, ()) = tokio::join!(bans.change(put("b")), reset);
    assert!(matches!(&results[..], [Err(ChangeError::Unknown(_))]));
    until_origins(&bans, &["a", "b"], 0).await;
    assert_eq!(bans.change(put("b")).await, [Ok(Outcome::Stored)]);

    // The watch works on the new connection too.
    observer.delete(ZNODE, None).await.unwrap();
    until_origins(&bans, &[], 0).await;
}
