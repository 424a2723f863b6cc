//! With credentials, every znode is closed to other clients.

use std::fs;

use weir_coord::{
    registry::{Registrar, Registration},
    zookeeper::{Credentials, Event, LockName, PlainSession, Publication, Refusal, Revisions as _},
};
use weir_coord_core::record::StoreOutcome;
use weir_model::PolicyVersion;
use weir_testkit::ZooKeeperServer;
use weir_tls::{FleetSecret, SecretFile};
use zookeeper_client::{Acls, Client, CreateMode, Error};

use crate::support::{self, Node, SESSION, member, server, settings};

fn credentials() -> Credentials {
    Credentials::new("weir", "a secret")
}

async fn client(server: &ZooKeeperServer, auth: Option<&[u8]>) -> Client {
    let mut connector = Client::connector().with_session_timeout(SESSION);
    if let Some(auth) = auth {
        connector = connector.with_auth("digest", auth);
    }
    connector
        .connect(&server.connect_string())
        .await
        .expect("a client")
}

async fn all_below(client: &Client, top: &str) -> Vec<String> {
    let mut paths = vec![top.to_owned()];
    let mut next = 0;
    while next < paths.len() {
        let path = paths[next].clone();
        for name in client
            .list_children(&path)
            .await
            .expect("readable with the credentials")
        {
            paths.push(format!("{path}/{name}"));
        }
        next += 1;
    }
    paths
}

#[tokio::test]
async fn other_clients_can_neither_read_nor_write() {
    let server = server();
    let open = settings(&server.connect_string(), SESSION);
    let closed = open.clone().with_credentials(credentials());
    let mut node = Node::spawn(1, closed);
    node.until_event(Event::Standing).await;
    node.take_over(0).await;
    assert_eq!(node.admit(member(1)).await, StoreOutcome::Committed);
    let version = node
        .zookeeper
        .publish(Publication {
            trial: Some(support::DEADLINE),
            ..Publication::new("document", PolicyVersion(0))
        })
        .await
        .unwrap();
    node.zookeeper.activate(version, 8).await.unwrap();
    let guard = node
        .zookeeper
        .lock(LockName::Roster, support::DEADLINE)
        .await
        .unwrap();

    let owner = client(&server, Some(b"weir:a secret")).await;
    let paths = all_below(&owner, "/weir").await;
    // The parent, the root with 8 directories and 4 records, and one child of each kind, including
    // the document on trial.
    assert_eq!(paths.len(), 2 + 11 + 6, "{paths:#?}");
    for stranger in [
        client(&server, None).await,
        client(&server, Some(b"weir:a guess")).await,
    ] {
        // All fleets share the parent, where each may create its own root.
        let parent = &paths[0];
        assert!(stranger.get_data(parent).await.is_ok());
        let written = stranger.set_data(parent, b"", None).await;
        assert_eq!(written.err(), Some(Error::NoAuth));
        for path in &paths[1..] {
            assert_eq!(
                stranger.get_data(path).await.err(),
                Some(Error::NoAuth),
                "{path}"
            );
            assert_eq!(
                stranger.list_children(path).await.err(),
                Some(Error::NoAuth),
                "{path}"
            );
            let written = stranger.set_data(path, b"", None).await;
            assert_eq!(written.err(), Some(Error::NoAuth), "{path}");
            let acl = [zookeeper_client::Acl::new(
                zookeeper_client::Permission::ALL,
                zookeeper_client::AuthId::anyone(),
            )];
            assert_eq!(
                stranger.set_acl(path, &acl, None).await.err(),
                Some(Error::NoAuth)
            );
            let child = stranger
                .create(&format!("{path}/x"), b"", &support::open())
                .await;
            let closed = [Error::NoAuth, Error::NoChildrenForEphemerals];
            assert!(child.is_err_and(|error| closed.contains(&error)), "{path}");
        }
        // For a deletion ZooKeeper checks the ACL of the parent, and the parent of `/weir` does not
        // belong to Weir.
        for path in &paths[1..] {
            let deleted = stranger.delete(path, None).await;
            assert_eq!(deleted.err(), Some(Error::NoAuth), "{path}");
        }
    }
    guard.release().await;

    let mut without = Node::spawn(2, open);
    let refusal = Refusal::NotAuthorised {
        root: "/weir/test".to_owned(),
    };
    without.until_event(Event::Refused(refusal)).await;
}

#[tokio::test]
async fn a_session_survives_a_change_of_the_password() {
    let server = server();
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("secret");
    fs::write(&file, "a secret\n").unwrap();
    let followed = Credentials::from_file("weir", SecretFile::load(file.clone(), 1).unwrap());
    let settings = settings(&server.connect_string(), SESSION).with_credentials(followed);
    let mut node = Node::spawn(1, settings);
    node.until_event(Event::Standing).await;
    node.take_over(0).await;

    fs::write(&file, "a new secret\n").unwrap();
    let newcomer = client(&server, Some(b"weir:a new secret")).await;
    let own = CreateMode::Persistent.with_acls(Acls::creator_all());
    newcomer.create("/example", b"", &own).await.unwrap();
    let (acl, _) = newcomer.get_acl("/example").await.unwrap();
    let owner = client(&server, Some(b"weir:a secret")).await;
    for path in all_below(&owner, "/weir/test").await.iter().rev() {
        owner.set_acl(path, &acl, None).await.unwrap();
    }
    assert_eq!(
        owner.get_data("/weir/test").await.err(),
        Some(Error::NoAuth)
    );
    support::until("the new password is sent", async || {
        node.admit(member(1)).await == StoreOutcome::Committed
    })
    .await;
    assert!(!node.saw(&Event::SessionExpired));
}

#[tokio::test]
async fn a_refused_host_joins_once_its_password_is_right() {
    let server = server();
    let settings = settings(&server.connect_string(), SESSION);
    let mut first = Node::spawn(1, settings.clone().with_credentials(credentials()));
    first.until_event(Event::Standing).await;

    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("secret");
    fs::write(&file, "a wrong secret\n").unwrap();
    let followed = Credentials::from_file("weir", SecretFile::load(file.clone(), 1).unwrap());
    let mut second = Node::spawn(2, settings.with_credentials(followed));
    let refusal = Refusal::NotAuthorised {
        root: "/weir/test".to_owned(),
    };
    second.until_event(Event::Refused(refusal)).await;
    fs::write(&file, "a secret\n").unwrap();
    second.until_event(Event::Accepted).await;
}

#[tokio::test]
async fn a_registry_admits_its_node_after_a_change_of_the_secret() {
    let server = server();
    let [old, new] = ["a", "b"].map(|letter| letter.repeat(32));
    let mut registrars = Vec::new();
    let root = "/weir/test";
    weir_testkit::make_path(&server.connect_string(), root)
        .await
        .unwrap();
    let rounds = [vec![&old], vec![&new, &old], vec![&new]];
    for (port, lines) in (1..).zip(rounds) {
        // The leader would do this.
        let leader = client(&server, None).await;
        for line in &lines {
            leader
                .auth("digest", weir_testkit::login(line, "test").as_bytes())
                .await
                .unwrap();
        }
        leader
            .set_acl(root, &Acls::creator_all(), None)
            .await
            .unwrap();
        let text = String::from_iter(lines.iter().map(|line| format!("{line}\n")));
        let secret = FleetSecret::parse(text.as_bytes()).unwrap();
        let settings = settings(&server.connect_string(), SESSION).with_secret(&secret);
        let registrar = Registrar::start(PlainSession::new(settings.clone(), "test"), &settings);
        let mut registration = Registration {
            directory: "/services/orders".to_owned(),
            host: "192.0.2.1".to_owned(),
            port,
        };
        support::until("the server is registered", async || {
            registrar
                .register(&mut registration, support::DEADLINE * 4)
                .await
                .is_ok()
        })
        .await;
        registrars.push(registrar);
    }
    let stranger = client(&server, None).await;
    assert_eq!(
        stranger
            .list_children("/services/orders")
            .await
            .unwrap()
            .len(),
        3
    );
    let intruded = stranger
        .create("/services/orders/x", b"", &support::open())
        .await;
    assert_eq!(intruded.err(), Some(Error::NoAuth));
}
