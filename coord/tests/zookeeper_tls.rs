//! TLS between Weir and ZooKeeper, with a real server that requires client certificates.

use std::{
    fs,
    path::Path,
    time::{Duration, SystemTime},
};

use futures::StreamExt as _;
use tokio::net::{TcpListener, TcpSocket};
use weir_coord::{
    grpc::{self, Security},
    zookeeper::Event,
};
use weir_coord_core::record::StoreOutcome;
use weir_testkit::{Options, ZooKeeperServer, free_port};
use weir_tls::{Credentials, NamedServers, TlsFiles};

use crate::support::{
    Node, SESSION, SHORT_SESSION,
    log::{Log, WARNINGS},
    member,
    pem::{Authority, Identity},
    settings, until,
};

const HERE: &[&str] = &["127.0.0.1"];

/// Starts a server with TLS, and returns its address. It also answers four-letter commands in plain
/// text.
fn secure_server(authority: &Authority, directory: &Path) -> (ZooKeeperServer, String) {
    let own = authority.sign(HERE);
    let keys = directory.join("server.pem");
    fs::write(&keys, own.key + &own.certificate).unwrap();
    let trusted = directory.join("trusted.pem");
    fs::write(&trusted, authority.pem()).unwrap();
    let port = free_port().unwrap();
    let settings = [
        format!("secureClientPort={port}"),
        "secureClientPortAddress=127.0.0.1".to_owned(),
        "serverCnxnFactory=org.apache.zookeeper.server.NettyServerCnxnFactory".to_owned(),
        format!("ssl.keyStore.location={}", keys.display()),
        "ssl.keyStore.type=PEM".to_owned(),
        format!("ssl.trustStore.location={}", trusted.display()),
        "ssl.trustStore.type=PEM".to_owned(),
        "ssl.clientAuth=need".to_owned(),
        "ssl.hostnameVerification=false".to_owned(),
    ];
    let options = Options {
        settings: settings.to_vec(),
        ..Options::default()
    };
    let server = ZooKeeperServer::start(options).expect("a server with TLS");
    (server, format!("127.0.0.1:{port}"))
}

/// The node's first certificate expires during the test, as short-lived certificates do.
#[tokio::test]
async fn a_replaced_certificate_may_expire_without_effect() {
    let directory = tempfile::tempdir().unwrap();
    let authority = Authority::new("ours");
    let (mut server, address) = secure_server(&authority, directory.path());
    // The first handshake of a new server can take seconds, which must not count against the certificate.
    let lasting = authority.client(Some(&authority.sign(&[])));
    let first = Node::spawn(2, settings(&address, SESSION).with_tls(lasting));
    first.close_when_registered().await;

    let end = SystemTime::now() + Duration::from_secs(6);
    let short = authority.sign_until(&[], end);
    let files = authority.write(directory.path(), Some(&short));
    let secured = settings(&address, SHORT_SESSION).with_tls(NamedServers::load(files).unwrap());
    let mut node = Node::spawn(1, secured);
    node.registered().await;
    authority.write(directory.path(), Some(&authority.sign(&[])));
    node.until_event(Event::Standing).await;
    node.take_over(0).await;
    assert_eq!(node.admit(member(1)).await, StoreOutcome::Committed);

    until("the first certificate has ended", async || {
        SystemTime::now() > end + Duration::from_secs(1)
    })
    .await;
    server.restart().expect("the server again");
    node.until_event(Event::Disconnected).await;
    node.until_event(Event::Connected).await;
}

#[tokio::test]
async fn peers_without_a_valid_certificate_are_refused_by_both_sides() {
    let directory = tempfile::tempdir().unwrap();
    let (ours, theirs) = (Authority::new("ours"), Authority::new("theirs"));
    let (_server, address) = secure_server(&ours, directory.path());
    let (own, foreign) = (ours.sign(&[]), theirs.sign(&[]));
    let plain = settings(&address, SESSION);
    for (client, settings, reason) in [
        ("plain text", plain.clone(), "`tls`"),
        (
            "no certificate",
            plain.clone().with_tls(ours.client(None)),
            "`certificate_file`",
        ),
        (
            "a foreign certificate",
            plain.clone().with_tls(ours.client(Some(&foreign))),
            "`certificate_file`",
        ),
        (
            "a server of another authority",
            plain.with_tls(theirs.client(Some(&own))),
            "unknown authority",
        ),
    ] {
        let (log, _logging) = Log::begin(WARNINGS);
        let mut node = Node::spawn(1, settings);
        node.until_event(Event::Disconnected).await;
        assert!(!node.saw(&Event::Connected), "{client}");
        // The server answers in plain text slightly earlier than over TLS.
        let what = format!("{client} has a warning with {reason}");
        until(&what, async || !log.with(reason).is_empty()).await;
    }
}

/// Starts a TLS server with this certificate, and returns its port.
async fn speaker(own: &Identity) -> u16 {
    let directory = tempfile::tempdir().unwrap();
    let files = TlsFiles {
        ca: None,
        certificate: directory.path().join("own.pem"),
        key: directory.path().join("own.key"),
    };
    fs::write(&files.certificate, &own.certificate).unwrap();
    fs::write(&files.key, &own.key).unwrap();
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = listener.local_addr().unwrap().port();
    let security = Security::Tls(Credentials::load(files).unwrap());
    let mut connections = grpc::incoming(listener, security);
    tokio::spawn(async move { while connections.next().await.is_some() {} });
    port
}

#[tokio::test]
async fn each_connection_failure_has_its_own_warning() {
    let (ours, theirs) = (Authority::new("ours"), Authority::new("theirs"));
    // A bound socket without a listener keeps the port free of other processes.
    let bound = TcpSocket::new_v4().unwrap();
    bound.bind("127.0.0.1:0".parse().unwrap()).unwrap();
    let closed = bound.local_addr().unwrap().port();
    let of = async |own: Identity| format!("localhost:{}", speaker(&own).await);
    for (address, reason) in [
        (of(ours.sign(&[])).await, "has no DNS name"),
        (of(ours.sign(&["zk7.test"])).await, "is for zk7.test"),
        (of(theirs.sign(&["localhost"])).await, "unknown authority"),
        (format!("localhost:{closed}"), "the connection was refused"),
        ("no-such-host.invalid:2181".to_owned(), "unknown host"),
    ] {
        let (log, _logging) = Log::begin(WARNINGS);
        let tls = ours.client(None);
        let mut node = Node::spawn(1, settings(&address, SHORT_SESSION).with_tls(tls));
        let unreachable = |event| match event {
            Event::Unreachable { reason } => Some(reason),
            _ => None,
        };
        let told = node.until("a reason", unreachable).await;
        assert!(told.contains(reason), "{address}: {told}");
        // Further attempts log nothing new.
        node.until_event(Event::Disconnected).await;
        let said = log.with("cannot use this ZooKeeper server");
        assert_eq!(said.len(), 1, "{said:?}");
        assert!(said[0].contains(reason), "{said:?}");
    }
}
