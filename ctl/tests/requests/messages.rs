//! Messages that have to name the real cause.

use weir_testkit::{Options, Ran, Znodes, ZooKeeperServer};

use super::support::{document, lone_node, service, weir, with_file};

#[test]
fn a_fleet_with_only_a_requests_file_has_a_policy_and_its_rollback_an_author() {
    let zookeeper = ZooKeeperServer::start(Options::default()).unwrap();
    let node = lone_node(&zookeeper, "");
    let service = service();
    for mark in ["first", "second"] {
        with_file(&node, "apply -", &document(service, mark)).text();
    }
    weir(&node, "status").expect(0, &["policy       revision 2 of the requests file"]);
    weir(&node, "history").expect(0, &["`weir history --document requests`"]);

    let mut nameless = node.weir(&["rollback", "--document", "requests"]);
    Ran::of(
        nameless
            .env_remove("SUDO_USER")
            .env_remove("USER")
            .env_remove("LOGNAME"),
    )
    .text();
    let user = nix::unistd::User::from_uid(nix::unistd::getuid())
        .unwrap()
        .unwrap()
        .name;
    let history = weir(&node, "history --document requests").text();
    assert!(
        history.contains(&format!("{user}@")) && !history.contains("not confirmed"),
        "{history}"
    );

    // A build from sources without any trace of their commit reports none.
    let daemon = weir(&node, "nodes --json").json()["nodes"][0].take();
    assert_eq!(daemon["version"], env!("CARGO_PKG_VERSION"));
    let commit = daemon["commit"].as_str().unwrap_or("-");
    let is_checkout =
        std::path::Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../.git")).exists();
    assert!(commit.len() >= 7 || !is_checkout, "{daemon}");
    weir(&node, "nodes").expect(0, &["COMMIT", commit]);
}

#[test]
fn commands_say_that_zookeeper_has_lost_the_fleet() {
    let zookeeper = ZooKeeperServer::start(Options::default()).unwrap();
    let node = lone_node(&zookeeper, "");
    let file = document(service(), "first");
    with_file(&node, "apply -", &file).text();
    Znodes::connect(&zookeeper.connect_string()).delete(&["/requests", "/term"]);
    std::thread::scope(|scope| {
        for words in ["apply -", "key add partners acme"] {
            let (node, file) = (&node, &file);
            scope.spawn(move || with_file(node, words, file).fails_with("it has lost its data"));
        }
    });
}
