//! Logs of the ZooKeeper connection never contain a password, at any level.

use std::fs;

use weir_coord::zookeeper::{Credentials, Event, Scheme};

use crate::support::{Node, SESSION, log::Log, server, settings};

const CANARY: &str = "canary-7c9e6679-f3b1";

#[tokio::test]
async fn no_log_contains_the_password() {
    let server = server();
    let (log, _logging) = Log::begin("trace");
    let named = |address: &str| {
        settings(address, SESSION).with_credentials(Credentials::new("weir", CANARY))
    };
    let known = named(&server.connect_string());
    tracing::info!(?known, "as somebody might log it");
    let mut node = Node::spawn(1, known);
    node.until_event(Event::Standing).await;
    // One node without a server, one that uses SASL with a server that does not, and one without
    // access to the znodes.
    let _nobody = Node::spawn(2, named("127.0.0.1:1"));
    let sasl = Credentials::new("weir", CANARY).with_scheme(Scheme::Sasl);
    let sasl = settings(&server.connect_string(), SESSION).with_credentials(sasl);
    let _sasl = Node::spawn(4, sasl);
    let guessed = Credentials::new("weir", format!("{CANARY}-guessed"));
    let guess = settings(&server.connect_string(), SESSION).with_credentials(guessed);
    let mut stranger = Node::spawn(3, guess);
    let refused = |event| matches!(event, Event::Refused(_)).then_some(());
    stranger.until("refused", refused).await;
    let lines = log.lines();
    assert_eq!(log.with("as somebody might log it").len(), 1, "it is kept");
    let of_client = log.with("zookeeper_client");
    assert!(!of_client.is_empty(), "the client logs too: {lines:?}");
    for line in lines {
        assert!(!line.contains(CANARY), "{line}");
    }
    let arguments = fs::read("/proc/self/cmdline").unwrap();
    assert!(!String::from_utf8_lossy(&arguments).contains(CANARY));
}
