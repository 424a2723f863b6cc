//! Refusals of real servers. Each is reported once, with the setting to change.

use std::{fs, time::Duration};

use tokio::time::{Instant, sleep_until};
use weir_coord::zookeeper::{Credentials, Event, Refusal, Scheme, Settings};
use weir_testkit::{Ensemble, Options, ZooKeeperServer};
use zookeeper_client::{Acl, AuthId, Client, Error, Permission};

use crate::support::{
    self, FLEET, Node, SESSION, SHORT_SESSION,
    log::{Log, WARNINGS},
    open, until,
};

fn server(settings: &[&str]) -> ZooKeeperServer {
    let settings = settings.iter().map(|line| (*line).to_owned()).collect();
    let options = Options {
        settings,
        ..Options::default()
    };
    ZooKeeperServer::start(options).expect("a ZooKeeper server")
}

fn settings(servers: &str, fleet: &str) -> Settings {
    let settings = Settings::new(servers, fleet).unwrap();
    settings.with_session_timeout(SESSION)
}

async fn client(server: &ZooKeeperServer, auth: Option<&[u8]>) -> Client {
    let mut connector = Client::connector().with_session_timeout(SESSION);
    if let Some(auth) = auth {
        connector = connector.with_auth("digest", auth);
    }
    connector.connect(&server.connect_string()).await.unwrap()
}

async fn refused(node: &mut Node) -> Refusal {
    let refused = |event| match event {
        Event::Refused(refusal) => Some(refusal),
        _ => None,
    };
    node.until("a refusal", refused).await
}

/// Returns the only warning about the fleet.
fn only_warning(log: &Log) -> String {
    let mut said = log.with("cannot join or lead the fleet");
    assert_eq!(said.len(), 1, "{:?}", log.lines());
    said.remove(0)
}

#[tokio::test]
async fn fleets_on_one_server_cannot_read_each_other() {
    let server = server(&[]);
    let below = format!("{}/three/fleets", server.connect_string());
    let own = |password: &str| Credentials::new("weir", password);
    // The path after the servers does not exist yet.
    for (fleet, password) in [("edge", Some("one")), ("core", Some("two")), ("open", None)] {
        let mut settings = settings(&below, fleet);
        if let Some(password) = password {
            settings = settings.with_credentials(own(password));
        }
        let mut node = Node::spawn(1, settings);
        node.until_event(Event::Standing).await;
        node.take_over(0).await;
    }
    let one = client(&server, Some(b"weir:one")).await;
    one.get_data("/three/fleets/weir/edge/term").await.unwrap();
    for closed in ["core", "core/term"] {
        let path = format!("/three/fleets/weir/{closed}");
        assert_eq!(one.get_data(&path).await.err(), Some(Error::NoAuth));
    }
    let (log, _logging) = Log::begin(WARNINGS);
    // As created by older versions.
    let creator = [Acl::new(Permission::ALL, AuthId::authed())];
    let closed = zookeeper_client::CreateMode::Persistent.with_acls((&creator[..]).into());
    one.create("/old", b"", &open()).await.unwrap();
    one.create("/old/weir", b"", &closed).await.unwrap();
    let old = settings(&format!("{}/old", server.connect_string()), "core");
    let mut node = Node::spawn(1, old.with_credentials(own("two")));
    let parent = "/old/weir".to_owned();
    assert_eq!(refused(&mut node).await, Refusal::ParentClosed { parent });
    let command = "setAcl /old/weir auth::cdrwa,world:anyone:cr";
    assert!(only_warning(&log).contains(command));
    let anyone = Acl::new(Permission::READ | Permission::CREATE, AuthId::anyone());
    let opened = [creator[0].clone(), anyone];
    one.set_acl("/old/weir", &opened, None).await.unwrap();
    node.until_event(Event::Accepted).await;
    node.until_event(Event::Standing).await;
}

#[tokio::test]
async fn an_exhausted_quota_is_reported() {
    let server = server(&["enforceQuota=true"]);
    Node::spawn(1, support::settings(&server.connect_string(), SESSION))
        .close_when_registered()
        .await;
    let client = client(&server, None).await;
    let quota = format!("/zookeeper/quota/weir/{FLEET}");
    for path in ["/zookeeper/quota/weir", &quota] {
        client.create(path, b"", &open()).await.unwrap();
    }
    let limits = format!("{quota}/zookeeper_limits");
    let stats = format!("{quota}/zookeeper_stats");
    let full = b"count=-1,bytes=-1=;byteHardLimit=10;countHardLimit=-1";
    client
        .create(&stats, b"count=1,bytes=0", &open())
        .await
        .unwrap();
    client.create(&limits, full, &open()).await.unwrap();

    let (log, _logging) = Log::begin(WARNINGS);
    let mut node = Node::spawn(2, support::settings(&server.connect_string(), SESSION));
    let path = format!("/weir/{FLEET}");
    assert_eq!(refused(&mut node).await, Refusal::Quota { path });
    client.delete(&limits, None).await.unwrap();
    node.until_event(Event::Accepted).await;
    assert!(only_warning(&log).contains(&format!("`delquota /weir/{FLEET}`")));
}

#[tokio::test]
async fn local_sessions_are_reported() {
    let options = Options {
        settings: ["standaloneEnabled=false", "localSessionsEnabled=true"]
            .map(str::to_owned)
            .to_vec(),
        ..Options::default()
    };
    let ensemble = Ensemble::start(1, &options).expect("a server with a quorum of one");
    let (log, _logging) = Log::begin(WARNINGS);
    let mut node = Node::spawn(1, support::settings(&ensemble.connect_string(), SESSION));
    assert_eq!(refused(&mut node).await, Refusal::LocalSession);
    assert!(only_warning(&log).contains("localSessionsUpgradingEnabled"));
}

const JAAS: &str = r#"Server {
    org.apache.zookeeper.server.auth.DigestLoginModule required user_weir="a secret";
};
"#;

#[tokio::test]
async fn sasl_works_and_failed_authentication_does_not_flood_the_servers() {
    let directory = tempfile::tempdir().unwrap();
    let jaas = directory.path().join("jaas.conf");
    fs::write(&jaas, JAAS).unwrap();
    let options = Options {
        settings: [
            "sessionRequireClientSASLAuth=true",
            "authProvider.1=org.apache.zookeeper.server.auth.SASLAuthenticationProvider",
        ]
        .map(str::to_owned)
        .to_vec(),
        java: vec![format!(
            "-Djava.security.auth.login.config={}",
            jaas.display()
        )],
        ..Options::default()
    };
    let server = ZooKeeperServer::start(options).expect("a server with SASL");
    let sessions = || -> usize {
        let said = server.ask("mntr").unwrap();
        let count = said
            .lines()
            .find_map(|line| line.strip_prefix("zk_connection_request_count"));
        count.expect("a count").trim().parse().unwrap()
    };
    until("it serves", async || server.mode().is_some()).await;
    let plain = support::settings(&server.connect_string(), SHORT_SESSION);
    let own = |password| Credentials::new("weir", password);
    for (settings, setting) in [
        (plain.clone(), "`auth = {"),
        (
            plain.clone().with_credentials(own("a secret")),
            "`scheme = \"sasl\"`",
        ),
        (
            plain
                .clone()
                .with_credentials(own("a guess").with_scheme(Scheme::Sasl)),
            "JAAS",
        ),
    ] {
        let (log, _logging) = Log::begin(WARNINGS);
        let (before, begin) = (sessions(), Instant::now());
        let mut node = Node::spawn(1, settings);
        assert!(matches!(
            refused(&mut node).await,
            Refusal::Unauthenticated { .. }
        ));
        assert!(only_warning(&log).contains(setting), "{:?}", log.lines());
        if setting.contains("auth = {") {
            sleep_until(begin + Duration::from_secs(10)).await;
            let made = sessions() - before;
            assert!((1..=3).contains(&made), "{made} sessions in ten seconds");
            only_warning(&log);
        }
    }
    let sasl = own("a secret").with_scheme(Scheme::Sasl);
    let mut node = Node::spawn(1, plain.with_credentials(sasl));
    node.until_event(Event::Standing).await;
    until("a term", async || {
        node.zookeeper
            .store()
            .documents()
            .active_limits()
            .await
            .is_ok()
    })
    .await;
}
